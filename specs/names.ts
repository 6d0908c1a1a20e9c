import type { Annotations } from "#proto/gen/types.ts";
import { STACK_LABEL } from "#proto/model/object-names.ts";
import { coded, isNot } from "#proto/model/reasons.ts";
import type { Issues } from "./issues.ts";

/** Docker's pattern for object names. */
const OBJECT_NAME = /^[a-zA-Z0-9][a-zA-Z0-9_.-]*$/;
/** The name of a service consists of DNS labels. Underscores occur in the names of stack services ("shop_web"). */
const SERVICE_LABEL = /^[a-zA-Z0-9](?:[a-zA-Z0-9_-]*[a-zA-Z0-9])?$/;
/** In DNS, `tasks.web` and `2.web` are tasks of the service `web`. This also keeps addresses from being names. */
const TASK_PREFIX = /^(?:tasks|\d+)\./i;
/** Like Docker, hosts accept any name for their own networks: no part of it becomes a DNS name. */
const LOCAL_NAME = /^[^\s\p{C}]([^\p{C}]*[^\s\p{C}])?$/u;
/** Docker has no limit for containers and local networks. Compose and CI runners generate long names for them. */
export const MAX_LENGTHS = { service: 63, object: 63, container: 255, local: 255 };

const hasDnsLabels = (name: string): boolean => name.split(".").every((label) => SERVICE_LABEL.test(label));

export const isServiceName = (name: string): boolean => name.length <= MAX_LENGTHS.service && hasDnsLabels(name);

const checkServiceName = (issues: Issues, field: string, name: string, stack: string | undefined): void => {
  issues.check(
    hasDnsLabels(name),
    field,
    coded("invalid_dns_name", { name }, `${JSON.stringify(name)} is not a DNS name`),
    'Use letters, digits, "-", "_" and "."; begin and end each part between dots with a letter or digit',
  );
  const inStack = stack && name.startsWith(`${stack}_`) ? name.slice(stack.length + 1) : name;
  const [prefix] = TASK_PREFIX.exec(name) ?? TASK_PREFIX.exec(inStack) ?? [];
  issues.check(
    prefix === undefined,
    field,
    `${JSON.stringify(inStack)} begins with "${prefix}", like the DNS names of tasks`,
    'Write "-" instead of the first dot',
  );
};

export const checkName = (
  issues: Issues,
  annotations: Annotations | undefined,
  kind: keyof typeof MAX_LENGTHS,
): void => {
  const field = "annotations.name";
  const name = annotations?.name ?? "";
  if (!issues.check(name !== "", field, "it is empty", "Specify a name")) return;
  issues.check(
    name.length <= MAX_LENGTHS[kind],
    field,
    `${JSON.stringify(name)} has ${name.length} characters`,
    `Use at most ${MAX_LENGTHS[kind]}`,
  );
  if (kind === "service") checkServiceName(issues, field, name, annotations?.labels[STACK_LABEL]);
  else
    issues.check(
      (kind === "local" ? LOCAL_NAME : OBJECT_NAME).test(name),
      field,
      isNot(name, "a valid name"),
      'Use letters, digits, "_", "." and "-"; begin with a letter or digit',
    );
  checkLabels(issues, "annotations.labels", annotations?.labels ?? {});
};

export const checkLabels = (issues: Issues, field: string, labels: Record<string, string>): void => {
  for (const key of Object.keys(labels))
    issues.check(key.trim() !== "" && !key.includes("="), field, isNot(key, "a valid label name"), "Write KEY=VALUE");
};
