// Chooses the probes that show whether the host and the tasks of a node answer. Pure.

import { isExclusive } from "#control-plane/orchestrator/needs-patience.ts";
import { meshPorts, withoutLength } from "#control-plane/state/keys.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { driverProperties } from "#net/model/drivers.ts";
import { Probe, ProbeKind } from "#proto/gen/control.ts";
import { type DeepPartial, type Node, PortProtocol, type Task } from "#proto/gen/types.ts";
import { routedPorts, routesOf } from "#proto/model/route.ts";
import { byAge, changedAt, createdAt, hasEnded, isReplica, isRunning } from "#proto/model/task.ts";
import { addressBetween } from "#proto/model/tunnel.ts";
import { type Party, verdictOf } from "#specs/policy/verdict.ts";
import { type NetworkOf, workloadIdOf, workloadOfContainer, workloadOfService } from "#specs/policy/workload.ts";

export const TIMEOUT_MS = 600;
const MOST_PORTS = 4;
const MOST_ORIGINS = 8;

/** `subject`: the id of the node or task whose answer it asks for. */
export type Question = { readonly subject: string; readonly probe: Probe; readonly isExclusive?: boolean };

/** Where a probe begins. */
type Origin = { readonly party: Party; readonly probe: DeepPartial<Probe> };

/** The TCP ports to which the routing mesh forwards. None if there are too many to try. */
const portsOf = (state: ReadTx, task: Task): number[] => {
  const service = state.get("service", task.serviceId);
  if (service?.specVersion !== task.specVersion) return [];
  const published = meshPorts(service).filter(({ protocol }) => protocol === PortProtocol.TCP);
  const ports = new Set([...published.map(({ target }) => target), ...routedPorts(routesOf(service))]);
  return ports.size > MOST_PORTS ? [] : [...ports];
};

/** The running containers of a network on the nodes that can send probes. */
type Neighbours = {
  /** Those that a silent node is most likely to know. */
  readonly oldest: readonly Task[];
  /** The newest one, and the newest one of another service. */
  readonly newest: readonly (Task | undefined)[];
};

/** The port 0 stands for a ping. */
const probeOf = (from: DeepPartial<Probe>, target: string, port = 0): Probe => {
  const kind = port === 0 ? ProbeKind.PROBE_PING : ProbeKind.PROBE_TCP;
  return Probe.fromPartial({ ...from, kind, target, port, timeoutMs: TIMEOUT_MS });
};

/** Lasts for one round. A node can answer only the containers and nodes that existed when it was last heard (`heardAt`, ms). */
export class ProbePlan {
  readonly #state: ReadTx;
  readonly #senders: readonly string[];
  readonly #neighbours = new Map<string, Neighbours>();

  /** @param senders the nodes that can send probes, the best first */
  constructor(state: ReadTx, senders: readonly string[]) {
    this.#state = state;
    this.#senders = senders;
  }

  /** @param turn selects one of the senders, and one of the containers on each network */
  questions(nodeId: string, heardAt: number, turn: number): Question[] {
    const state = this.#state;
    const pick = <T>(choices: readonly T[]): T | undefined => choices[turn % choices.length];
    const [node, sender] = [state.get("node", nodeId), state.get("node", pick(this.#senders) ?? "")];
    if (node === undefined || sender === undefined) return [];
    const originOn = (networkId: string): Origin | undefined => {
      if (networkId === state.ingressNetwork()?.id) return this.#meshOrigin(sender, heardAt);
      const task = pick(this.#neighboursOn(networkId).oldest.filter((each) => changedAt(each) <= heardAt));
      return task && { party: this.#partyOf(task), probe: { taskId: task.id } };
    };
    // An exclusive task keeps its replacement waiting while it starts or stops too.
    const matters = (task: Task): boolean =>
      isRunning(task) ||
      (task.revocable === undefined && !hasEnded(task) && task.status!.pid > 0 && isExclusive(state, task));
    const { status, ingress } = node;
    const mesh = ingress && originOn(ingress.networkId);
    const ofHost = [
      ...new Set([status?.addr ?? "", addressBetween(sender, node)])
        .values()
        .map((address) => probeOf({ nodeId: sender.id }, address)),
      ...(mesh ? [probeOf(mesh.probe, ingress.ipv4 || ingress.ipv6)] : []),
    ];
    const tasks = state.tasksOfNode(nodeId).filter(matters);
    return [
      ...ofHost.map((probe) => ({ subject: nodeId, probe })),
      ...tasks.flatMap((task) => this.#ofTask(task, originOn)),
    ];
  }

  /** The ids of the node's replicas that can't answer a possible client. */
  staleTasks(nodeId: string, heardAt: number): string[] {
    const isStale = ({ serviceId, attachments }: Task): boolean =>
      attachments
        .flatMap(({ networkId }) => this.#neighboursOn(networkId).newest)
        .some((other) => other !== undefined && other.serviceId !== serviceId && createdAt(other) > heardAt);
    const replicas = this.#state.tasksOfNode(nodeId).filter((task) => isReplica(task) && isRunning(task));
    return replicas.flatMap((task) => (isStale(task) ? task.id : [])).sort();
  }

  #ofTask(task: Task, originOn: (networkId: string) => Origin | undefined): Question[] {
    const about = { subject: task.id, isExclusive: isExclusive(this.#state, task) };
    return task.attachments.flatMap(({ networkId, ipv4, ipv6 }) => {
      const origin = originOn(networkId);
      if (origin === undefined) return [];
      const ends = { from: origin.party, to: this.#partyOf(task) };
      const isAllowed = (port: number): boolean =>
        verdictOf({ ...ends, protocol: port === 0 ? "icmp" : "tcp", port }).outcome === "allowed";
      const ports = origin.party.kind === "node" && !about.isExclusive ? portsOf(this.#state, task) : [];
      return [...[0].filter(isAllowed), ...(ports.every(isAllowed) ? ports : [])].map((port) => ({
        ...about,
        probe: probeOf(origin.probe, withoutLength(ipv4 || ipv6), port),
      }));
    });
  }

  #meshOrigin({ id, ingress, status }: Node, heardAt: number): Origin | undefined {
    const source = ingress?.ipv4 || ingress?.ipv6;
    if (!source || status!.since > heardAt) return undefined;
    return {
      party: { kind: "node" },
      probe: { nodeId: id, station: { vni: this.#state.ingressNetwork()!.vni, source } },
    };
  }

  #partyOf(task: Task): Party {
    const networkOf: NetworkOf = (id) => this.#state.get("network", id);
    const service = this.#state.get("service", workloadIdOf(task));
    const workload = service ? workloadOfService(service, networkOf) : workloadOfContainer(task, networkOf);
    return { kind: "workload", workload };
  }

  #neighboursOn(networkId: string): Neighbours {
    const known = this.#neighbours.get(networkId);
    if (known !== undefined) return known;
    const spec = this.#state.get("network", networkId)?.spec;
    const able = new Set(this.#senders);
    const all =
      spec?.ingress || !driverProperties(spec?.driver).spansNodes ? [] : this.#state.tasksOfNetwork(networkId);
    const tasks = all.filter((task) => isRunning(task) && able.has(task.nodeId)).sort(byAge);
    const newest = [tasks[0], tasks.find(({ serviceId }) => serviceId !== tasks[0]!.serviceId)];
    const found = { oldest: tasks.slice(-MOST_ORIGINS), newest };
    this.#neighbours.set(networkId, found);
    return found;
  }
}
