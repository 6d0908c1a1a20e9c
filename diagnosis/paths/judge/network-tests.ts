// Compares the results of probes with the tests of a file. Pure.

import type { Explained } from "#diagnosis/paths/judge/diagnose.ts";
import { addressOn, type ClusterView, commonNetworks, networksOfTask } from "#diagnosis/paths/model/cluster-view.ts";
import { addressesOf, findEnd } from "#diagnosis/paths/model/ends.ts";
import { attemptsOf, isAnswered } from "#diagnosis/paths/model/evidence.ts";
import type { Path } from "#diagnosis/paths/model/path.ts";
import { deniesPings, isDenied, rulingsOf, rulingText } from "#diagnosis/paths/model/policy.ts";
import { connectionTo } from "#diagnosis/paths/model/probes.ts";
import { milliseconds, named, outcomeText } from "#diagnosis/paths/model/words.ts";
import { POLICY_DENIED } from "#diagnosis/records/denied-flows.ts";
import { type Probe, ProbeKind, type ProbeResult } from "#proto/gen/control.ts";
import { objectName } from "#proto/model/object-names.ts";
import { isStarted } from "#proto/model/task.ts";
import type { Expected, NetworkTest } from "#specs/stack/network-tests.ts";

/** What the test has found, and whether that is what it expects. */
export type Judgement = { readonly ok: boolean; readonly found: string };

const failed = (found: string): Judgement => ({ ok: false, found });

/** The addresses of `resolves_to`, which has addresses, and names of services and tasks. */
const expectedAddresses = (cluster: ClusterView, entries: readonly string[], stack: string): Set<string> =>
  new Set(
    entries.flatMap((entry) => {
      const end = findEnd(cluster, entry, stack);
      return end.kind === "tasks" && !isAddress(entry) ? [...addressesOf(end)] : [entry];
    }),
  );

const isAddress = (text: string): boolean => text.includes(":") || /^[\d.]+$/.test(text);

const encryptionProblem = (path: Path): string | undefined => {
  const { cluster, client, end } = path;
  if (client.task === undefined || end.kind !== "tasks" || path.published !== undefined)
    return "only connections between tasks on an encrypted network are encrypted";
  const open = path.backends.flatMap((task) =>
    task.nodeId === client.task!.nodeId
      ? []
      : commonNetworks(cluster, client.task!, task).filter(({ spec }) => spec?.options.encrypted === undefined),
  );
  return open[0] && `network ${objectName(open[0])} is not encrypted`;
};

/** Judges a path that should work. `seesClient`: whether a server saw the client's address; undefined: not examined. */
export const judgeReachable = (
  test: NetworkTest,
  { path, evidence, diagnosis }: Explained,
  stack: string,
  seesClient: boolean | undefined,
): Judgement => {
  const { connect, pings: loss } = evidence;
  if (diagnosis.cause?.code === POLICY_DENIED) return failed(`${diagnosis.summary}. ${diagnosis.remedy}`);
  const isOnlySize = diagnosis.steps.at(-1)?.check === "packet size" && !test.fullSize;
  if (connect === undefined || (!diagnosis.reached && !isOnlySize)) return failed(diagnosis.summary);
  const { rttUs, addresses, httpStatus } = connect;
  if (test.maxRttMs !== undefined && rttUs > test.maxRttMs * 1_000)
    return failed(`the round trip takes ${milliseconds(rttUs)}, more than ${test.maxRttMs} ms`);
  if ((test.maxLoss !== undefined || test.fullSize) && deniesPings(path))
    return failed("a network policy denies the pings that measure loss and size. Add `icmp` to the ports of its rule");
  if (test.maxLoss !== undefined && !isAnswered(loss))
    return failed(`${test.to.host} does not answer pings, so the loss of packets can't be measured`);
  if (test.maxLoss !== undefined && loss!.lost > test.maxLoss)
    return failed(`${loss!.lost}% of the packets are lost, more than ${test.maxLoss}%`);
  if (test.httpStatus !== undefined && httpStatus !== test.httpStatus)
    return failed(httpStatus === 0 ? "no HTTP answer" : `HTTP status ${httpStatus} instead of ${test.httpStatus}`);
  if (test.resolvesTo.length > 0) {
    const expected = expectedAddresses(path.cluster, test.resolvesTo, stack);
    if (addresses.some((address) => !expected.has(address)))
      return failed(`${test.to.host} is ${named(addresses)}, not ${named(test.resolvesTo)}`);
  }
  const unencrypted = test.encrypted ? encryptionProblem(path) : undefined;
  if (unencrypted !== undefined) return failed(unencrypted);
  if (test.fullSize && !attemptsOf(evidence).some(({ size }) => size?.bytes))
    return failed(`${test.to.host} does not answer pings, so the size of packets can't be tested`);
  if (test.clientAddressKept && seesClient !== true) return failed("the server sees another address than the client's");
  return { ok: true, found: connect.outcome === "silent" ? "sent" : milliseconds(rttUs) };
};

/**
 * The probes for a path that should not work. They use the addresses of the tasks too: a name that can't be resolved
 * does not mean that packets don't arrive. UDP servers may get datagrams without answering, so they are pinged too.
 */
export const closedProbes = (path: Path, expect: Expected): Partial<Probe>[] => {
  const { cluster, client, to } = path;
  const byName = connectionTo(path, { address: path.host });
  const withPings = (probes: Partial<Probe>[]): Partial<Probe>[] =>
    to.protocol === "udp" && expect === "unreachable"
      ? [...probes, ...probes.map((probe) => ({ ...probe, kind: ProbeKind.PROBE_PING }))]
      : probes;
  if (client.task === undefined || path.published !== undefined) return withPings([byName]);
  // A task always reaches itself, also by its virtual IP.
  const tasks = path.allBackends;
  const others = tasks.filter(({ id }) => expect !== "denied" || tasks.length === 1 || id !== client.task!.id);
  const direct = others.flatMap((task) => {
    const common = commonNetworks(cluster, client.task!, task);
    const target = addressOn(task, common.length > 0 ? common : networksOfTask(cluster, task));
    return target === undefined ? [] : [connectionTo(path, { address: target, port: to.port })];
  });
  return withPings(others.length < tasks.length ? direct : [byName, ...direct]);
};

/** After `closedProbes`, these ask the servers about what the client's own link has let pass. */
export const denialProbes = (path: Path, expect: Expected, results: readonly ProbeResult[]): Partial<Probe>[] => {
  if (expect !== "denied" || results.some(({ denied }) => denied)) return [];
  const { allBackends: all, backendPort: port } = path;
  return all.map(({ id }) => ({ taskId: id, kind: ProbeKind.PROBE_DENIAL, port }));
};

/** The rules must deny the path, and a node must have seen that happen: a closed port refuses too. */
const judgeDenied = (path: Path, results: readonly ProbeResult[], atServers: readonly ProbeResult[]): Judgement => {
  const rulings = rulingsOf(path, { target: results[0]?.addresses[0] });
  const denied = rulings.find(isDenied);
  const audited = rulings.find(({ verdict }) => verdict.outcome === "audited");
  const open = results.find(({ outcome }) => outcome === "answered");
  const other = open ?? results.find((result) => !result.denied);
  const seen = `it ${open ? "is reachable" : outcomeText(other ?? results[0]!)}`;
  if (denied === undefined)
    return failed(audited ? rulingText(path.cluster, audited).reason : `no policy denies it: ${seen}`);
  const { reason } = rulingText(path.cluster, denied);
  // Nodes don't record what they deny without a policy.
  const isClosed = denied.verdict.consents.some(({ closure }) => closure !== undefined);
  const isEnforced =
    other === undefined || (open === undefined && (isClosed || atServers.some((result) => result.denied)));
  return isEnforced ? { ok: true, found: reason } : failed(`${reason}, but no node was seen to enforce that: ${seen}`);
};

/** Judges a path that should not work, by the results of `closedProbes` and `denialProbes`. */
export const judgeClosed = (
  test: NetworkTest,
  path: Path,
  results: readonly ProbeResult[],
  atServers: readonly ProbeResult[] = [],
): Judgement => {
  const { client, end } = path;
  if (client.task !== undefined && !isStarted(client.task)) return failed(`${client.name} is not running`);
  if (end.kind === "tasks" && path.backends.length === 0) return failed(`${end.name} has no running task`);
  const lost = results.find(({ outcome }) => outcome === "failed");
  if (lost !== undefined) return failed(`not tested: ${lost.error}`);
  if (test.expect === "denied") return judgeDenied(path, results, atServers);
  const open = results.find(({ outcome }) => outcome === "answered");
  if (open !== undefined) return failed(`reachable in ${milliseconds(open.rttUs)}`);
  // Without a name, only the addresses count.
  const told = results.filter(({ outcome }, i) => i > 0 || results.length === 1 || outcome !== "unresolved");
  const isRefused = ({ outcome }: ProbeResult): boolean => outcome === "refused" || outcome === "reset";
  const other = told.find((result) => isRefused(result) !== (test.expect === "refused"));
  if (other !== undefined) return failed(outcomeText(other));
  return { ok: true, found: told[0] === undefined ? "has no address" : outcomeText(told[0]) };
};

/** The connection that stays open while the servers' sockets are listed. */
export const heldProbe = (path: Path): Partial<Probe> => connectionTo(path, { address: path.host });

/** Whether a server has a connection from the address that the client uses. */
export const isClientSeen = (held: ProbeResult, servers: readonly ProbeResult[]): boolean =>
  isAnswered(held) && servers.some(({ sockets }) => sockets.some(({ remote }) => remote === held.client));
