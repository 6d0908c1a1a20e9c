// Chooses the probes that show whether the host and the tasks of a node answer. Pure.

import { isExclusive } from "#control-plane/orchestrator/needs-patience.ts";
import { meshPorts, withoutLength } from "#control-plane/state/keys.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { driverProperties } from "#net/model/drivers.ts";
import { Probe, ProbeKind } from "#proto/gen/control.ts";
import { type DeepPartial, type Node, PortProtocol, type Task } from "#proto/gen/types.ts";
import { routesOf } from "#proto/model/route.ts";
import { hasEnded, isRunning } from "#proto/model/task.ts";
import { type Party, verdictOf } from "#specs/policy/verdict.ts";
import { workloadOfContainer, workloadOfService } from "#specs/policy/workload.ts";

export const TIMEOUT_MS = 600;
/** Agents of earlier cluster versions can't send probes from the ingress network. */
const MESH_SINCE_VERSION = 12;
const MOST_PORTS = 4;

/** `subject`: the id of the node or task whose answer it asks for. */
export type Question = { readonly subject: string; readonly probe: Probe };

/** Where a probe begins. */
type Origin = { readonly party: Party; readonly probe: DeepPartial<Probe> };

/** An exclusive task counts as alive while its network namespace answers, so only the ports of other tasks are tried. */
const portsOf = (state: ReadTx, task: Task): number[] => {
  const service = state.get("service", task.serviceId);
  if (service?.specVersion !== task.specVersion || isExclusive(state, task)) return [];
  const published = meshPorts(service).filter(({ protocol }) => protocol === PortProtocol.TCP);
  const ports = new Set([...published.map(({ target }) => target), ...routesOf(service).map(({ port }) => port)]);
  return ports.size > MOST_PORTS ? [] : [...ports];
};

/**
 * Returns a function that finds the probes for a node.
 * @param senders the nodes that can send probes, the best first
 * @param turn selects one of the senders, and one of the containers on each network
 */
export const questionsFrom = (
  state: ReadTx,
  senders: readonly string[],
  turn: number,
): ((node: Node) => Question[]) => {
  const pick = <T>(choices: readonly T[]): T | undefined => choices[turn % choices.length];
  const sender = state.get("node", pick(senders) ?? "");
  if (sender === undefined) return () => [];
  const networkOf = (id: string) => state.get("network", id);
  const partyOf = (task: Task): Party => {
    const service = state.get("service", task.serviceId);
    const workload = service ? workloadOfService(service, networkOf) : workloadOfContainer(task, networkOf);
    return { kind: "workload", workload };
  };

  const findOrigin = (networkId: string): Origin | undefined => {
    const network = networkOf(networkId);
    if (network?.spec?.ingress) {
      const source = sender.ingress?.ipv4 || sender.ingress?.ipv6;
      if (!source || (sender.description?.clusterVersion ?? 0) < MESH_SINCE_VERSION) return undefined;
      return { party: { kind: "node" }, probe: { nodeId: sender.id, station: { vni: network.vni, source } } };
    }
    if (!driverProperties(network?.spec?.driver).spansNodes) return undefined;
    const able = new Set(senders);
    const task = pick(state.tasksOfNetwork(networkId).filter((each) => isRunning(each) && able.has(each.nodeId)));
    return task && { party: partyOf(task), probe: { taskId: task.id } };
  };
  const origins = new Map<string, Origin | undefined>();
  const originOn = (networkId: string): Origin | undefined =>
    (origins.has(networkId) ? origins : origins.set(networkId, findOrigin(networkId))).get(networkId);

  /** The port 0 stands for a ping. */
  const ask = (subject: string, from: DeepPartial<Probe>, target: string, port = 0): Question => {
    const kind = port === 0 ? ProbeKind.PROBE_PING : ProbeKind.PROBE_TCP;
    return { subject, probe: Probe.fromPartial({ ...from, kind, target, port, timeoutMs: TIMEOUT_MS }) };
  };

  const ofTask = (task: Task): Question[] =>
    task.attachments.flatMap(({ networkId, ipv4, ipv6 }) => {
      const origin = originOn(networkId);
      if (origin === undefined) return [];
      const ends = { from: origin.party, to: partyOf(task) };
      const isAllowed = (port: number): boolean =>
        verdictOf({ ...ends, protocol: port === 0 ? "icmp" : "tcp", port }).outcome === "allowed";
      const ports = origin.party.kind === "node" ? portsOf(state, task) : [];
      return [...[0].filter(isAllowed), ...(ports.every(isAllowed) ? ports : [])].map((port) =>
        ask(task.id, origin.probe, withoutLength(ipv4 || ipv6), port),
      );
    });

  return ({ id, status, ingress }) => {
    const mesh = ingress && originOn(ingress.networkId);
    // An exclusive task keeps its replacement waiting while it starts or stops too.
    const matters = (task: Task): boolean =>
      isRunning(task) ||
      (task.revocable === undefined && !hasEnded(task) && task.status!.pid > 0 && isExclusive(state, task));
    return [
      ask(id, { nodeId: sender.id }, status?.addr ?? ""),
      ...(mesh ? [ask(id, mesh.probe, ingress.ipv4 || ingress.ipv6)] : []),
      ...state.tasksOfNode(id).filter(matters).flatMap(ofTask),
    ];
  };
};
