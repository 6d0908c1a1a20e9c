// Says how to allow a connection that a policy denies.
import type { PolicyRule, Workload } from "#proto/gen/policy.ts";
import { STACK_LABEL } from "#proto/model/object-names.ts";
import { VPN_LABEL } from "#proto/model/vpn.ts";
import { hasPolicyLabels, LABEL_PREFIX } from "./labels.ts";
import { DIRECTION_NAMES, NONE, ruleFor, ruleText, ruleYaml, shortName } from "./rule-text.ts";
import type { Connection, Consent } from "./verdict.ts";

type Refusal = Pick<Consent, "workload" | "direction" | "closure">;
type Kind = "service" | "container";

const isOfCompose = ({ stack, labels }: Workload): boolean => stack !== "" && labels[STACK_LABEL] === undefined;
const usesLabels = (workload: Workload): boolean => isOfCompose(workload) || hasPolicyLabels(workload.labels);

/** The first rule closes everything else, so the one that lifts a default comes with those for today's usual peers. */
const rulesFor = ({ workload, direction }: Refusal, connection: Connection, isFirst: boolean): PolicyRule[] => {
  const peers = [...workload.networks.map((name) => `network:${name}`), "nodes"];
  if (direction === "allowTo") peers.push("outside");
  return [ruleFor(direction, connection), ...(isFirst ? peers : []).map((peer) => ({ peer, ports: [] }))];
};

const labelText = (rules: readonly PolicyRule[]): string => rules.map(ruleText).join("; ");

const additionFor = ({ workload, direction }: Refusal, rules: readonly PolicyRule[], kind: Kind): string => {
  const { name, stack, labels } = workload;
  const { key, flag } = DIRECTION_NAMES[direction];
  if (usesLabels(workload)) {
    const [label, text] = [`the label ${LABEL_PREFIX}${flag} of ${name}`, labelText(rules)];
    const change = labels[LABEL_PREFIX + flag] === NONE ? `Set ${label} to \`${text}\`` : `Add \`${text}\` to ${label}`;
    return kind === "container" ? `${change} where it is defined, and create the container again` : change;
  }
  const flags = (suffix: string): string => rules.map((rule) => `--${flag}${suffix} ${ruleText(rule)}`).join(" ");
  if (kind === "container" && VPN_LABEL in labels) return `Run \`tsctl update ${flags("-add")} ${name}\``;
  if (kind === "container") return `Run ${name} again with \`${flags("")}\``;
  if (stack === "") return `Run \`tsctl service update ${flags("-add")} ${name}\``;
  const items = rules.map((rule) => ruleYaml(direction, rule, stack));
  const place = `services.${shortName(name, stack)}.x-policy.${key} of stack ${stack}`;
  return items.length === 1 ? `Add \`- ${items[0]}\` to ${place}` : `Set ${place} to \`[${items.join(", ")}]\``;
};

/** The line, flag or label to add, depending on where the policy of the workload is written. Without a final period. */
export const lineToAdd = (refusal: Refusal, connection: Connection, kind: Kind = "service"): string => {
  const { workload, direction } = refusal;
  const isFirst = refusal.closure !== undefined && workload.policy?.[direction] === undefined;
  const rules = rulesFor(refusal, connection, isFirst);
  const addition = additionFor(refusal, rules, kind);
  if (!isFirst) return addition;
  // Nothing tells which client has created a workload without a policy.
  const label = `${LABEL_PREFIX}${DIRECTION_NAMES[direction].flag}=${labelText(rules)}`;
  const forDocker =
    workload.policy || usesLabels(workload) ? "" : `. With Docker's clients, set the label \`${label}\``;
  const others = direction === "allowFrom" ? "clients, also those with private addresses" : "destinations";
  return `${addition}${forDocker}. These rules deny all other ${others}`;
};
