// Finds the rules of others that a service or container begins to match, without any change of these rules.
import type { Opening } from "#control-plane/orchestrator/rollout/openings.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { type Policy, PolicyMode, type PolicyRule, type Workload } from "#proto/gen/policy.ts";
import type { Service } from "#proto/gen/types.ts";
import { COMPOSE_SERVICE_LABEL, stackOf } from "#proto/model/object-names.ts";
import { peerOf } from "#specs/policy/peer.ts";
import { DIRECTION_NAMES, DIRECTIONS, ruleText } from "#specs/policy/rule-text.ts";
import { type Direction, isPeer } from "#specs/policy/verdict.ts";
import { widerRules } from "#specs/policy/wider-rules.ts";
import { workloadOfContainer, workloadOfService } from "#specs/policy/workload.ts";

/** The service as it was before the present change. Undefined if it is new. */
export type FormerOf = (service: Service) => Pick<Service, "spec"> | undefined;

/** `seenWith`: the stack whose users may see it. */
type Owner = { readonly workload: Workload; readonly former: Policy | undefined; readonly seenWith: string };

/** For each workload. A warning names only the first few anyway. */
const MOST_MATCHES = 20;

/** "a_b_c" is "b_c" in the stack "a", and "c" in the stack "a_b". */
const withShortNames = (name: string): string[] => name.split("_").map((_, i, parts) => parts.slice(i).join("_"));

/** All peers that may mean this workload and did not mean `before`. */
const newPeersOf = ({ name, stack, networks, labels }: Workload, before: Workload | undefined): string[] => {
  const known = before?.stack === stack ? before : undefined;
  const newLabels = Object.entries(labels).filter(([key, value]) => known?.labels[key] !== value);
  const newNetworks = networks.filter((network) => !known?.networks.includes(network));
  return [
    ...(known?.name === name ? [] : withShortNames(name)),
    ...(known ? [] : [`stack:${stack}`]),
    ...newNetworks.flatMap(withShortNames).map((network) => `network:${network}`),
    ...newLabels.map(([key, value]) => `label:${key}=${value}`),
    ...newLabels.flatMap(([key, value]) => (key === COMPOSE_SERVICE_LABEL ? value : [])),
  ];
};

/** Docker's clients create the members of a stack one by one, and a rule of that stack with such a peer was written for them. */
const isForMembers = (peer: string): boolean => ["name", "stack"].includes(peerOf(peer).kind);

const ownersOf = function* (
  tx: ReadTx,
  before: Workload | undefined,
  after: Workload,
  formerOf: FormerOf,
): Generator<Owner> {
  const peers = newPeersOf(after, before);
  // Otherwise each new service of a large stack would be compared with all others.
  const servicesWith = (peer: string): readonly Service[] => {
    const all = tx.servicesWithPeer(peer);
    return before === undefined && isForMembers(peer) ? all.filter((one) => stackOf(one) !== after.stack) : all;
  };
  const withoutNetworks = (): undefined => undefined;
  for (const service of new Set(peers.flatMap(servicesWith))) {
    const former = formerOf(service)?.spec?.task?.policy;
    if (former === undefined || service.pendingDelete) continue;
    const workload = workloadOfService(service, withoutNetworks);
    yield { workload, former, seenWith: workload.stack };
  }
  for (const task of new Set(peers.flatMap((peer) => tx.containersWithPeer(peer))))
    yield { workload: workloadOfContainer(task, withoutNetworks), former: task.spec?.policy, seenWith: task.stack };
};

/** The rules that allow `after` more than `before` had. A new rule is an opening of its owner, and is reported there. */
const gainedRules = (
  owner: Owner,
  direction: Direction,
  before: Workload | undefined,
  after: Workload,
): PolicyRule[] => {
  const matching = (policy: Policy | undefined, workload: Workload): PolicyRule[] =>
    policy?.[direction]?.rules.filter(({ peer }) =>
      isPeer(owner.workload, peerOf(peer), { kind: "workload", workload }),
    ) ?? [];
  const onlyPorts = (rule: PolicyRule): PolicyRule => ({ ...rule, peer: "nodes" });
  const allowed = before ? matching(owner.former, before).map(onlyPorts) : [];
  const existed = new Set(matching(owner.former, after).map(({ peer }) => peer));
  const isExpected = ({ peer }: PolicyRule): boolean =>
    before === undefined && owner.workload.stack === after.stack && isForMembers(peer);
  return matching(owner.workload.policy, after).filter(
    (rule) => existed.has(rule.peer) && !isExpected(rule) && widerRules(allowed, [onlyPorts(rule)]).length > 0,
  );
};

/** @param before undefined for a new service */
export const matchOpenings = (
  tx: ReadTx,
  before: Workload | undefined,
  after: Workload,
  formerOf: FormerOf = (service) => service,
): Opening[] => {
  // A worker chooses the project of its containers, so that gives no right to see a stack.
  const isInStack = after.stack !== "" && tx.get("task", after.id) === undefined;
  const openingsOf = (owner: Owner): Opening[] =>
    DIRECTIONS.flatMap((direction) =>
      gainedRules(owner, direction, before, after).map((rule): Opening => {
        const what = `${after.name} to "${ruleText(rule)}" in ${DIRECTION_NAMES[direction].key} of ${owner.workload.name}`;
        if (isInStack && owner.seenWith === after.stack) return { verb: "adds", what };
        const inFull = { stack: owner.seenWith, what };
        return { verb: "adds", what: `${after.name} to the peers of another policy`, inFull };
      }),
    );
  return ownersOf(tx, before, after, formerOf)
    .filter(({ workload }) => workload.name !== after.name && workload.policy?.mode !== PolicyMode.POLICY_AUDIT)
    .flatMap(openingsOf)
    .take(MOST_MATCHES)
    .toArray();
};
