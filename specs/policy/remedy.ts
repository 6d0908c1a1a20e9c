// Says how to allow a connection that a policy denies.
import type { Workload } from "#proto/gen/policy.ts";
import { STACK_LABEL } from "#proto/model/object-names.ts";
import { VPN_LABEL } from "#proto/model/vpn.ts";
import { hasPolicyLabels, LABEL_PREFIX } from "./labels.ts";
import { DIRECTION_NAMES, NONE, ruleFor, ruleText, ruleYaml, shortName } from "./rule-text.ts";
import type { Connection, Consent } from "./verdict.ts";

type Refusal = Pick<Consent, "workload" | "direction" | "closure">;
type Kind = "service" | "container";

const isOfCompose = ({ stack, labels }: Workload): boolean => stack !== "" && labels[STACK_LABEL] === undefined;
const usesLabels = (workload: Workload): boolean => isOfCompose(workload) || hasPolicyLabels(workload.labels);

const additionFor = ({ workload, direction }: Refusal, connection: Connection, kind: Kind): string => {
  const { name, stack, labels } = workload;
  const { key, flag } = DIRECTION_NAMES[direction];
  const rule = ruleFor(direction, connection);
  const text = ruleText(rule);
  if (usesLabels(workload)) {
    const label = `the label ${LABEL_PREFIX}${flag} of ${name}`;
    const change = labels[LABEL_PREFIX + flag] === NONE ? `Set ${label} to \`${text}\`` : `Add \`${text}\` to ${label}`;
    return kind === "container" ? `${change} where it is defined, and create the container again` : change;
  }
  if (kind === "container" && VPN_LABEL in labels) return `Run \`tsctl update --${flag}-add ${text} ${name}\``;
  if (kind === "container") return `Run ${name} again with \`--${flag} ${text}\``;
  if (stack === "") return `Run \`tsctl service update --${flag}-add ${text} ${name}\``;
  return `Add \`- ${ruleYaml(direction, rule, stack)}\` to services.${shortName(name, stack)}.x-policy.${key} of stack ${stack}`;
};

/** The line, flag or label to add, depending on where the policy of the workload is written. Without a final period. */
export const lineToAdd = (refusal: Refusal, connection: Connection, kind: Kind = "service"): string => {
  const { workload, direction } = refusal;
  const addition = additionFor(refusal, connection, kind);
  if (refusal.closure === undefined || workload.policy?.[direction] !== undefined) return addition;
  // Nothing tells which client has created a workload without a policy.
  const label = `${LABEL_PREFIX}${DIRECTION_NAMES[direction].flag}=${ruleText(ruleFor(direction, connection))}`;
  const forDocker =
    workload.policy || usesLabels(workload) ? "" : `. With Docker's clients, set the label \`${label}\``;
  const others = direction === "allowFrom" ? "clients" : "destinations";
  return `${addition}${forDocker}. The first rule denies all other ${others}, also containers and nodes, so add rules for those too`;
};
