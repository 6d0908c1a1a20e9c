// Policies that are written as labels, for Docker's clients. The labels stay as they are, and validation derives the policy
// from them. So an object has its policy either from labels, or from flags and `x-policy`.
import { ownValue } from "#base/own-value.ts";
import { sameData } from "#base/same-data.ts";
import { Policy, type PolicyRule } from "#proto/gen/policy.ts";
import type { NetworkSpec, ServiceSpec, TaskSpec } from "#proto/gen/types.ts";
import type { Issues } from "#specs/issues.ts";
import { DIRECTION_NAMES, DIRECTIONS, NONE } from "./rule-text.ts";
import { POLICY_MODES, parseRule } from "./rules.ts";
import type { Direction } from "./verdict.ts";

export const LABEL_PREFIX = "org.tswarm.policy.";
const DEFAULT_LABEL = `${LABEL_PREFIX}default`;

type Labels = Readonly<Record<string, string>>;
/** `name` is the key without the prefix. */
type Label = { readonly field: string; readonly name: string; readonly value: string };

const isPolicyLabel = (key: string): boolean => `${key.toLowerCase()}.`.startsWith(LABEL_PREFIX);

export const hasPolicyLabels = (labels: Labels = {}): boolean => Object.keys(labels).some(isPolicyLabel);

export const isSetByLabels = ({ annotations, task }: ServiceSpec): boolean =>
  hasPolicyLabels(annotations?.labels) || hasPolicyLabels(task?.container?.labels);

const policyLabels = (field: string, labels: Labels = {}): Label[] =>
  Object.keys(labels)
    .filter(isPolicyLabel)
    .sort()
    .map((key) => ({ field: `${field}.${key}`, name: key.slice(LABEL_PREFIX.length), value: labels[key]!.trim() }));

/** A suffix, as in "allow-from.backup", lets a direction have several labels. */
const directionOf = ({ name }: Label): Direction | undefined =>
  DIRECTIONS.find((direction) => DIRECTION_NAMES[direction].flag === name.split(".", 1)[0]!.replace("_", "-"));

const rulesIn = (issues: Issues, { field, value }: Label, direction: Direction): PolicyRule[] => {
  if (value === NONE) return [];
  const written = value.split(/[;\n]/).filter((text) => text.trim() !== "");
  issues.check(written.length > 0, field, "it is empty", `Write rules such as "api,port=80; nodes", or "${NONE}"`);
  return written.flatMap((text) => {
    const rule = parseRule(text.trim(), direction);
    if ("peer" in rule) return [rule];
    issues.add(field, rule.reason, rule.remedy);
    return [];
  });
};

const policyIn = (issues: Issues, labels: readonly Label[]): Policy => {
  const policy = Policy.fromPartial({});
  const firstMode = labels.find(({ name }) => name === "mode")?.value;
  for (const label of labels) {
    const { field, name, value } = label;
    const direction = directionOf(label);
    const mode = ownValue(POLICY_MODES, value);
    if (direction !== undefined)
      policy[direction] = { rules: (policy[direction]?.rules ?? []).concat(rulesIn(issues, label, direction)) };
    else if (name !== "mode") issues.add(field, "it is unknown", `Use ${LABEL_PREFIX}allow-from, .allow-to or .mode`);
    else if (mode === undefined) issues.add(field, `it is ${JSON.stringify(value)}`, "Use enforce or audit");
    else if (value !== firstMode) issues.add(field, "it contradicts the label of the service", "Remove one of them");
    else policy.mode = mode;
  }
  return policy;
};

/** Gives a service or container the policy that its labels describe. */
export const withLabelPolicy = (issues: Issues, spec: ServiceSpec): ServiceSpec => {
  const { annotations, task } = spec;
  const labels = [
    ...policyLabels("annotations.labels", annotations?.labels),
    ...policyLabels("task.container.labels", task?.container?.labels),
  ];
  if (labels.length === 0 || task === undefined) return spec;
  const policy = policyIn(issues, labels);
  issues.check(
    task.policy === undefined || sameData(task.policy, policy),
    labels[0]!.field,
    "flags or x-policy set another policy",
    "Write the policy in one way. `tsctl service update --policy-rm all` removes the other one",
  );
  return { ...spec, task: { ...task, policy } };
};

/** Labels of images set no policy, although `inspect` lists them with the container's. Warns unless the spec takes their place. */
export const imageLabelWarning = (ofImage: Labels | undefined, { container, policy }: TaskSpec): string | undefined => {
  const own = policyLabels("", container?.labels);
  const isReplaced = (label: Label): boolean => {
    const direction = directionOf(label);
    if (direction === undefined) return policy !== undefined || own.length > 0;
    return policy?.[direction] !== undefined || own.some((other) => directionOf(other) === direction);
  };
  if (policyLabels("", ofImage).every(isReplaced)) return undefined;
  return `the image's labels ${LABEL_PREFIX}* have no effect. Set them on the container or service`;
};

/** The base for a change of a stored spec. Without this, a policy would outlive its labels. */
export const withoutLabelPolicy = (spec: ServiceSpec): ServiceSpec =>
  isSetByLabels(spec) ? { ...spec, task: { ...spec.task!, policy: undefined } } : spec;

/** Gives a stored spec the policy of another one, with the labels that describe it. */
export const withPolicyOf = (spec: ServiceSpec, source: ServiceSpec): ServiceSpec => {
  const relabelled = <T extends { labels: Labels }>(own: T | undefined, other: T | undefined): T | undefined =>
    own && {
      ...own,
      labels: Object.fromEntries([
        ...Object.entries(own.labels).filter(([key]) => !isPolicyLabel(key)),
        ...Object.entries(other?.labels ?? {}).filter(([key]) => isPolicyLabel(key)),
      ]),
    };
  const container = relabelled(spec.task?.container, source.task?.container);
  return {
    ...spec,
    annotations: relabelled(spec.annotations, source.annotations),
    task: { ...spec.task!, container, policy: source.task?.policy },
  };
};

/** The default of a network as it is stored, from its field or its label. */
export const policyDefaultOf = (issues: Issues, spec: NetworkSpec): "deny" | undefined => {
  const { annotations, policyDefault } = spec;
  const given = policyLabels("annotations.labels", annotations?.labels);
  if (policyDefault !== undefined) given.push({ field: "policyDefault", name: "default", value: policyDefault });
  for (const { field, name, value } of given) {
    if (name !== "default") issues.add(field, "it is unknown", `Use ${DEFAULT_LABEL}`);
    else if (value !== "deny" && value !== "allow")
      issues.add(field, `it is ${JSON.stringify(value)}`, "Use deny or allow");
    else if (value !== given[0]!.value)
      issues.add(field, `it contradicts the label ${DEFAULT_LABEL}`, "Change or remove the label");
    else if (value === "deny" && (spec.ingress || spec.configOnly))
      issues.add(field, "ingress and config-only networks have no policy", "Set it for the networks of the services");
  }
  return given[0]?.value === "deny" ? "deny" : undefined;
};
