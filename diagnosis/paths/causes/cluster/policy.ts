// Names the network policies that a path meets.

import { causesIn } from "#diagnosis/paths/causes/cause.ts";
import { commonNetwork } from "#diagnosis/paths/causes/cluster/networks.ts";
import { withBackends } from "#diagnosis/paths/causes/connection.ts";
import { addressesOn } from "#diagnosis/paths/model/cluster-view.ts";
import { type Evidence, seenAt } from "#diagnosis/paths/model/evidence.ts";
import type { Path } from "#diagnosis/paths/model/path.ts";
import { isDenied, type Ruling, rulingsOf, rulingText } from "#diagnosis/paths/model/policy.ts";
import type { Problem } from "#diagnosis/paths/model/problem.ts";
import { named } from "#diagnosis/paths/model/words.ts";
import { POLICY_DENIED } from "#diagnosis/records/denied-flows.ts";
import { contains } from "#net/model/cidr.ts";
import { joinTexts } from "#specs/policy/denial.ts";
import { peerOf } from "#specs/policy/peer.ts";
import { DIRECTION_NAMES, ruleText } from "#specs/policy/rule-text.ts";
import { ingressGroupOf } from "#specs/policy/workload.ts";

const declareCause = causesIn("Policies and injected faults");

const hasPassed = (evidence: Evidence, { backend }: Ruling): boolean =>
  ((backend && seenAt(evidence, { task: backend }).connect) ?? evidence.connect)?.outcome === "answered";

/** For any client outside, the address of the probe is only an example. A database, or a server that names ranges, should not be opened to all. */
const textOf = ({ cluster, client, isWatched }: Path, ruling: Ruling): Problem => {
  if (client.outside !== "" || isWatched) return rulingText(cluster, ruling);
  const { connection, verdict } = ruling;
  const textFor = (address?: string): Problem =>
    rulingText(cluster, {
      ...ruling,
      connection: { ...connection, from: { kind: "outside", ...(address && { address }) } },
    });
  const peers = (verdict.consents[0]!.workload.policy?.allowFrom?.rules ?? []).map(({ peer }) => peerOf(peer));
  const ranges = peers.flatMap((peer) => (peer.kind === "prefix" ? peer.prefix : []));
  const own = ranges.find((range) => connection.from.address && contains(range, connection.from.address));
  if (own !== undefined || (ranges.length === 0 && !verdict.consents[0]!.closure)) return textFor(own);
  const remedy = `${textFor("CIDR").remedy}. CIDR is the range of your clients. To test one of them, write outside:ADDRESS`;
  return { reason: textFor().reason, remedy };
};

export const policyDenied = declareCause({
  code: POLICY_DENIED,
  meaning:
    "A [network policy](policy.md) denies the connection, or the lookup of its name. The answer has the line to add.",
  find({ path, connect }: Evidence, denied: readonly Ruling[]) {
    if (denied[0] === undefined) return undefined;
    const ofFirst = denied.filter(({ backend }) => backend === denied[0]!.backend);
    const { reason, remedy } = joinTexts(ofFirst.map((ruling) => textOf(path, ruling)));
    const lookup = connect?.denied && connect.addresses.length === 0 ? ", so the resolver refuses the name" : "";
    const backends = [...new Set(denied.flatMap(({ backend }) => backend ?? []))];
    return withBackends(path, backends, { subject: reason, reason: reason + lookup, remedy });
  },
});

export const lookupDenied = ({ client, to: { host } }: Path): Problem => {
  const reason = `the resolver refuses ${host}, because the policy of ${client.name} (allow_to) has no rule with this name`;
  return policyDenied.report({ subject: host, reason, remedy: `Add \`- { to: "${host}" }\` to it` });
};

/** The target is the address of another stack's task on the ingress network. */
export const ingressDenied = (evidence: Evidence): Problem | undefined => {
  const { cluster, client, to, tasks } = evidence.path;
  const ingress = cluster.networks.find(({ spec }) => spec?.ingress);
  if (ingress === undefined || !client.task?.attachments.some(({ networkId }) => networkId === ingress.id))
    return undefined;
  const server = tasks.find((task) => addressesOn(task, [ingress]).includes(to.host));
  if (server === undefined || ingressGroupOf(server) === ingressGroupOf(client.task)) return undefined;
  const reason = `${client.name} may not connect to ${to.host} on the ingress network, where tasks reach only their own stack`;
  const apart = commonNetwork(evidence);
  const other = typeof apart === "object" ? apart.remedy : "Connect to it by name";
  return policyDenied.report({
    subject: to.host,
    reason,
    remedy: `${other}. Or use a route or published port of ${server.serviceName || server.name}`,
  });
};

const policyDiffers = declareCause({
  code: "policy_differs",
  meaning: "The client's node denies what the rules allow.",
  find({ client, text }: Path) {
    const remedy =
      "If it has just changed, try again. An address from a hosts file or another resolver needs a rule with that address. See also `tsctl net doctor`";
    return client.problem(
      "",
      `the policy on ${client.place.node} denies ${client.name} to ${text}, although the rules allow it`,
      remedy,
    );
  },
});

const allowedText = (rulings: readonly Ruling[]): string | undefined => {
  if (rulings.length === 0 || rulings.some(isDenied)) return undefined;
  if (rulings.some(({ verdict }) => verdict.outcome === "audited")) return "would deny it, but is in mode audit";
  const consents = rulings.flatMap(({ verdict }) => verdict.consents);
  const rules = consents.map(
    ({ workload, direction, rule }) => `${DIRECTION_NAMES[direction].key} ${ruleText(rule!)} of ${workload.name}`,
  );
  return `allowed by ${named([...new Set(rules)])}`;
};

/** About a connection that passes without a rule. */
const noteOn = (evidence: Evidence, ruling: Ruling): Problem | undefined => {
  if (ruling.verdict.outcome === "audited") return { ...textOf(evidence.path, ruling), isNote: true };
  if (!isDenied(ruling) || !hasPassed(evidence, ruling)) return undefined;
  const remedy = ruling.backend
    ? "The policy is not enforced: see `tsctl net doctor`"
    : "The client may have learned this address under a name that is allowed";
  return { reason: `It was answered, although ${textOf(evidence.path, ruling).reason}`, remedy, isNote: true };
};

const vpnNotes = ({ path: { client } }: Evidence): Problem[] => {
  if (client.task?.vpn === undefined) return [];
  const reason = `The probes start on the node of ${client.name}, so its WireGuard tunnel was not tested`;
  return [{ reason, remedy: "The client's own WireGuard shows its latest handshake", isNote: true }];
};

export const policy = (evidence: Evidence): [Problem | string | undefined, ...(Problem | undefined)[]] => {
  const { path, connect, source } = evidence;
  const rulings = rulingsOf(path, { target: connect?.addresses[0], source });
  const denied = rulings.filter((ruling) => isDenied(ruling) && !hasPassed(evidence, ruling));
  const atNode = connect?.addresses.length === 0 ? lookupDenied : policyDiffers;
  const found = policyDenied(evidence, denied) ?? (connect?.denied ? atNode(path) : allowedText(rulings));
  return [found, ...rulings.map((ruling) => noteOn(evidence, ruling)), ...vpnNotes(evidence)];
};
