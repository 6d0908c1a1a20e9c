// After a failed deployment, its services may have different values of one secret.

import { TswarmError } from "#base/errors.ts";
import { isSameName } from "#base/text/same-name.ts";
import type { StackAction } from "#proto/gen/control.ts";
import type { Service } from "#proto/gen/types.ts";
import { objectName, STACK_LABEL } from "#proto/model/object-names.ts";
import { stableRevisionOf, stableSpecOf } from "#proto/model/revision.ts";
import { secretVersionsOf } from "#proto/model/secret-versions.ts";
import { isUnfinished } from "#proto/model/service.ts";
import { splitSecrets } from "#proto/model/split-secrets.ts";
import type { Cli } from "#tsctl/cli.ts";
import { warn } from "#tsctl/output/control-characters.ts";

const warningAbout = ({ id, name, action }: StackAction, services: readonly Service[]): string[] => {
  const { former, present } = Object.groupBy(services, (service) => {
    const secret = stableSpecOf(service)?.task?.container?.secrets.find((used) => isSameName(used.name, name));
    // A migration runs with the value of its present spec, and an unfinished rotation leaves replicas with both values.
    const isRotating = isUnfinished(service.rotation?.status);
    if (secret === undefined || isRotating || stableRevisionOf(service)?.isMigration) return "none";
    return secret.id === id ? "present" : "former";
  });
  if (former === undefined && (present === undefined || action !== "update")) return [];
  const listed = (some: readonly Service[], verb: string): string =>
    `${some.map(objectName).sort().join(", ")} ${some.length === 1 ? `${verb}s` : verb}`;
  const parts = [
    former && `${listed(former, "keep")} the former value`,
    present && `${listed(present, "use")} the new value`,
  ];
  return [
    `secret ${name}: ${parts.filter(Boolean).join(", and ")}. To give all the same value, deploy a working release, or run: tsctl secret rotate ${name} FILE`,
  ];
};

/** Says which services have which value of the deployment's secrets. */
export const reportSecretValues = async (cli: Cli, stack: string, actions: readonly StackAction[]): Promise<void> => {
  const secrets = actions.filter(({ kind }) => kind === "secret");
  if (secrets.length === 0) return;
  const filters = [{ key: "label", values: [`${STACK_LABEL}=${stack}`] }];
  const services = (await (await cli.control()).listServices({ filters })).services.map(({ service }) => service!);
  warn(cli, ...secrets.flatMap((secret) => warningAbout(secret, services)));
};

/** A release whose services no longer agree on a secret has not come back whole. Throws TswarmError `conflict`. */
export const refuseSplitSecrets = (services: readonly Service[]): void => {
  const users = services.map((service) => ({ name: objectName(service), secretVersions: secretVersionsOf(service) }));
  const problems = splitSecrets(users).map(
    ({ secret, values }) =>
      `the services were rolled back, but secret ${secret} has different values: ${values}. Deploy a working release, or see the remedy in \`tsctl status\``,
  );
  if (problems.length > 0) throw new TswarmError("conflict", problems.join("\n"));
};
