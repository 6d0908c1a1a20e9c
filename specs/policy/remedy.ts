// Says how to allow a connection that a policy denies.
import type { Workload } from "#proto/gen/policy.ts";
import { STACK_LABEL } from "#proto/model/object-names.ts";
import { VPN_LABEL } from "#proto/model/vpn.ts";
import { hasPolicyLabels, LABEL_PREFIX } from "./labels.ts";
import { DIRECTION_NAMES, NONE, ruleFor, ruleText, ruleYaml, shortName } from "./rule-text.ts";
import type { Connection, Direction } from "./verdict.ts";

/** One sentence with the line, flag or label to add, depending on where the policy of the workload is written. */
export const lineToAdd = (
  { workload, direction }: { readonly workload: Workload; readonly direction: Direction },
  connection: Connection,
  kind: "service" | "container" = "service",
): string => {
  const { name, stack, labels } = workload;
  const { key, flag } = DIRECTION_NAMES[direction];
  const rule = ruleFor(direction, connection);
  const text = ruleText(rule);
  const isOfCompose = stack !== "" && labels[STACK_LABEL] === undefined;
  if (isOfCompose || hasPolicyLabels(labels)) {
    const label = `the label ${LABEL_PREFIX}${flag} of ${name}`;
    const change = labels[LABEL_PREFIX + flag] === NONE ? `Set ${label} to \`${text}\`` : `Add \`${text}\` to ${label}`;
    return kind === "container" ? `${change} where it is defined, and create the container again` : change;
  }
  if (kind === "container" && VPN_LABEL in labels) return `Run \`tsctl update --${flag}-add ${text} ${name}\``;
  if (kind === "container") return `Run ${name} again with \`--${flag} ${text}\``;
  if (stack === "") return `Run \`tsctl service update --${flag}-add ${text} ${name}\``;
  return `Add \`- ${ruleYaml(direction, rule, stack)}\` to services.${shortName(name, stack)}.x-policy.${key} of stack ${stack}`;
};
