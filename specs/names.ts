import type { Annotations } from "#proto/gen/types.ts";
import { coded, isNot } from "#proto/model/reasons.ts";
import type { Issues } from "./issues.ts";

/** Docker's pattern for object names. */
const OBJECT_NAME = /^[a-zA-Z0-9][a-zA-Z0-9_.-]*$/;
/** The name of a service is a single DNS label. Underscores occur in the names of stack services ("shop_web"). */
const SERVICE_NAME = /^[a-zA-Z0-9](?:[a-zA-Z0-9_-]*[a-zA-Z0-9])?$/;
/** Like Docker, hosts accept any name for their own networks: no part of it becomes a DNS name. */
const LOCAL_NAME = /^[^\s\p{C}]([^\p{C}]*[^\s\p{C}])?$/u;
/** Docker has no limit for containers and local networks. Compose and CI runners generate long names for them. */
export const MAX_LENGTHS = { service: 63, object: 63, container: 255, local: 255 };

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
  if (kind === "service")
    issues.check(
      SERVICE_NAME.test(name),
      field,
      coded("invalid_dns_name", { name }, `${JSON.stringify(name)} is not a DNS name`),
      'Use letters, digits, "-" and "_"; begin and end with a letter or digit',
    );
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
