// The connections of agents: which node has a session, when a session ends, and which nodes are down.

import type { Clock } from "#base/clock.ts";
import { fieldError, TswarmError } from "#base/errors.ts";
import { createOutbox } from "#base/flow-control/outbox.ts";
import type { Logger } from "#base/log.ts";
import type { Broker } from "#control-plane/nodes/dispatcher/broker.ts";
import {
  createHeartbeats,
  type Heartbeats,
  heartbeatPeriodMs,
  MISSED_PERIODS,
} from "#control-plane/nodes/dispatcher/heartbeats.ts";
import type { Session } from "#control-plane/nodes/dispatcher/session.ts";
import type { SilentNodes } from "#control-plane/nodes/dispatcher/silent-nodes.ts";
import { createSilentNodes } from "#control-plane/nodes/dispatcher/silent-nodes.ts";
import { Surveys } from "#control-plane/nodes/dispatcher/surveys.ts";
import type { ViewSender } from "#control-plane/nodes/dispatcher/view-sender.ts";
import { Witnesses } from "#control-plane/nodes/dispatcher/witnesses.ts";
import { trustedRoots } from "#control-plane/nodes/identity/issuing-ca.ts";
import type { Refusals } from "#control-plane/nodes/identity/refusals.ts";
import { applyNodeSession, leaveNode, type Surveyed, setNodeState } from "#control-plane/operations/nodes/nodes.ts";
import { needsPatience } from "#control-plane/orchestrator/needs-patience.ts";
import { isBehind } from "#control-plane/state/node-versions.ts";
import { volumeKey } from "#control-plane/state/node-volumes.ts";
import { comesFrom } from "#control-plane/state/reports/node-report.ts";
import type { ReplicatedState } from "#control-plane/store/replicated-state.ts";
import type { ManagerAddr, ManagerMessage } from "#proto/gen/dispatcher.ts";
import { NodeState } from "#proto/gen/types.ts";
import { isDisconnected, isReady } from "#proto/model/node.ts";
import { isBehindNat } from "#proto/model/tunnel.ts";
import type { RpcContext } from "#proto/rpc/server.ts";
import { managerAddressFor } from "#specs/network/tunnels.ts";

/** The session of an agent with more unread data than this is ended. The next one begins with a complete view. */
const MAX_UNREAD_BYTES = 32 << 20;
/**
 * After the end of a session the agent has this long to read the reason. Then the call is reset and unread data
 * dropped.
 */
const RESET_MS = 1_000;
/**
 * When the CA is replaced, certificate renewals are spread over this time multiplied by the number of nodes. It is
 * several times what a renewal costs the leader.
 */
const RENEWAL_MS = 20;

/** A home connection is often away for some seconds, and its agent then needs a while to notice that its session is dead. */
const NAT_GRACE_MS = 45_000;

const nodeRemoved = (): TswarmError =>
  fieldError("removed", "node", "it was removed from the cluster", "Join it again with a token");

export type ConnectionOptions = {
  readonly replicated: ReplicatedState;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly newId: () => string;
  readonly managers: () => ManagerAddr[];
  readonly leaderAddr: () => string;
  /** Records invalid messages of agents, and agents that don't read their messages. */
  readonly refusals: Pick<Refusals, "note">;
};

type Views = Pick<ViewSender, "subscribe" | "unsubscribe" | "nodeLost">;
type Streams = Pick<Broker, "connected" | "abandon" | "open">;

type Connection = Session & {
  ended: boolean;
  /** The heartbeat period that the agent was told last. */
  heartbeatMs: number;
  /** The node is leaving the cluster. */
  leaves: boolean;
};

export class Connections {
  readonly #options: ConnectionOptions;
  readonly #state: ReplicatedState["state"];
  readonly #views: Views;
  readonly #streams: Streams;
  readonly #silentNodes: SilentNodes;
  readonly #sessions = new Map<string, Connection>();
  /** When the last session of a node without one has ended (ms). */
  readonly #endedAt = new Map<string, number>();
  /** Nodes that were up when this manager became the leader and have not connected since. They may still do so. */
  #awaited = new Set<string>();
  /** Undefined unless this manager leads. */
  #heartbeats: Heartbeats | undefined;
  #witnesses: Witnesses | undefined;
  #surveys: Surveys | undefined;
  #ack: { readonly periodMs: number; readonly message: ManagerMessage } | undefined;

  constructor(options: ConnectionOptions, views: Views, streams: Streams) {
    this.#options = options;
    this.#state = options.replicated.state;
    this.#views = views;
    this.#streams = streams;
    this.#silentNodes = createSilentNodes(options.replicated, options.clock, options.logger);
  }

  get sessions(): ReadonlyMap<string, Session> {
    return this.#sessions;
  }

  /** Undefined unless this manager leads. */
  get witnesses(): Pick<Witnesses, "report" | "clusterChanged"> | undefined {
    return this.#witnesses;
  }

  start(formerLeader: string | undefined, waitingSince: () => number | undefined): void {
    this.#heartbeats = createHeartbeats({
      clock: this.#options.clock,
      periodMs: () => heartbeatPeriodMs(this.#state),
      waitingSince,
      graceMs: (nodeId) => (isBehindNat(this.#state.get("node", nodeId)) ? NAT_GRACE_MS : 0),
      onLate: (nodeId, silentMs) => this.#onLate(nodeId, silentMs),
      onSilent: (nodeId, silentMs) => this.#onSilent(nodeId, silentMs),
    });
    this.#surveys = new Surveys({
      ...this.#options,
      state: this.#state,
      broker: this.#streams,
      sessions: this.#sessions,
      silenceOf: this.#heartbeats.silenceOf,
      onChange: this.#silentNodes.add,
    });
    // Nodes that have only registered have never had a session.
    const expected = [...this.#state.all("node")]
      .filter((node) => node.status?.state !== NodeState.NODE_DOWN && node.joinKey === "")
      .map((node) => node.id);
    this.#awaited = new Set(expected);
    this.#heartbeats.expect(expected, formerLeader);
    this.#witnesses = new Witnesses({
      ...this.#options,
      state: this.#state,
      sessions: this.#sessions,
      onLost: (nodeId, witnesses) => this.#onHostLost(nodeId, witnesses),
    });
  }

  stop(error: TswarmError): void {
    this.#heartbeats?.stop();
    this.#heartbeats = undefined;
    this.#witnesses?.stop();
    this.#witnesses = undefined;
    this.#surveys?.stop();
    this.#surveys = undefined;
    this.#silentNodes.clear();
    this.#awaited.clear();
    for (const session of [...this.#sessions.values()]) session.end(error);
  }

  requireLeader(): void {
    if (this.#heartbeats) return;
    const leaderAddr = this.#options.leaderAddr() || undefined;
    throw new TswarmError("not_leader", "this manager is not the leader", { leaderAddr });
  }

  silenceOf(nodeId: string): number | undefined {
    return this.#heartbeats?.silenceOf(nodeId);
  }

  awaitedNodes(): string[] {
    return [...this.#awaited];
  }

  isAwaited(nodeId: string): boolean {
    return this.#awaited.has(nodeId);
  }

  /** Checks whether the node has a session from this address, or may still be reconnecting after a change of leader. */
  isAt(nodeId: string, addr: string): boolean {
    const session = this.#sessions.get(nodeId);
    return session === undefined ? this.#awaited.has(nodeId) : comesFrom(session.address, addr);
  }

  /** Replaces the node's session, and queues the first messages. */
  begin(nodeId: string, { address, reset }: RpcContext): Session {
    this.requireLeader();
    // The removal may have been applied together with the data of this session.
    if (this.#state.get("node", nodeId) === undefined) throw nodeRemoved();
    this.#sessions.get(nodeId)?.end(new TswarmError("unavailable", "the node opened a newer session"));
    const session: Connection = {
      id: this.#options.newId(),
      nodeId,
      address,
      out: createOutbox(),
      heartbeatMs: heartbeatPeriodMs(this.#state),
      ended: false,
      leaves: false,
      end: (error) => this.#end(session, error, reset),
      endIfUnread: () => this.#endIfUnread(session),
    };
    const sendView = this.#views.subscribe(session);
    this.#sessions.set(nodeId, session);
    this.#endedAt.delete(nodeId);
    this.#awaited.delete(nodeId);
    this.#silentNodes.delete(nodeId);
    this.#surveys!.end(nodeId);
    this.#heartbeats!.beat(nodeId, session.heartbeatMs);
    this.#ensureReady(session);
    const cluster = this.#state.cluster()!;
    const node = this.#state.get("node", nodeId);
    // An agent of the previous release sends its changes only if it is told that there are records.
    const mustReport = node !== undefined && isBehind(node);
    const hasVolumeRecords = mustReport || this.#state.volumeRecords(volumeKey.node(nodeId)).length > 0;
    const hasImageCopies = mustReport || this.#state.copiesOfNode(nodeId).length > 0;
    const accepted = {
      sessionId: session.id,
      heartbeatMs: session.heartbeatMs,
      clusterId: cluster.id,
      dataPathPort: cluster.spec?.dataPathPort ?? 0,
      ...(hasImageCopies && { hasImageCopies }),
      ...(hasVolumeRecords && { hasVolumeRecords }),
      node: node?.spec,
    };
    session.out.put("accepted", () => ({ message: { $case: "accepted", value: accepted } }));
    this.#streams.connected(nodeId);
    this.#sendManagers(session);
    this.#witnesses!.heard(nodeId);
    this.#witnesses!.nodeChanged(nodeId);
    sendView();
    return session;
  }

  /** Must be called for each message of a connected node, because all count as heartbeats. Only real ones are answered. */
  heard(nodeId: string, isHeartbeat: boolean): void {
    const session = this.#sessions.get(nodeId)!;
    const periodMs = heartbeatPeriodMs(this.#state);
    // The agent learns of a new period with the next answer.
    this.#heartbeats?.beat(nodeId, Math.max(periodMs, session.heartbeatMs));
    this.#witnesses?.heard(nodeId);
    this.#surveys?.end(nodeId);
    if (!isHeartbeat) return;
    session.heartbeatMs = periodMs;
    session.out.put("heartbeatAck", this.#heartbeatAck);
  }

  /** A connected node leaves the cluster. */
  async leave(nodeId: string): Promise<void> {
    const session = this.#sessions.get(nodeId)!;
    session.leaves = true;
    this.#options.logger.info("node is leaving the cluster", { nodeId });
    await this.#options.replicated.write((tx, ctx) => leaveNode(tx, ctx, nodeId));
    this.#heartbeats?.forget(nodeId);
    this.#views.nodeLost(nodeId);
    // A session that ends without an error tells the agent that the node's departure is committed.
    session.out.end();
    session.end(new TswarmError("unavailable", "the node has left the cluster"));
  }

  nodeChanged(nodeId: string): void {
    this.#witnesses?.nodeChanged(nodeId);
    const session = this.#sessions.get(nodeId);
    if (!session) return;
    this.#ensureReady(session);
    this.#sendManagers(session);
  }

  nodeRemoved(nodeId: string): void {
    this.#witnesses?.nodeChanged(nodeId);
    this.#heartbeats?.forget(nodeId);
    this.#views.nodeLost(nodeId);
    this.#sessions.get(nodeId)?.end(nodeRemoved());
    this.#endedAt.delete(nodeId);
  }

  #end(session: Connection, error: unknown, reset: () => void): void {
    if (session.ended) return;
    session.ended = true;
    this.#options.clock.after(RESET_MS, reset);
    this.#sessions.delete(session.nodeId);
    this.#endedAt.set(session.nodeId, this.#options.clock.now());
    this.#witnesses?.sessionEnded(session.nodeId);
    this.#views.unsubscribe(session.nodeId);
    session.out.fail(error);
    this.#streams.abandon(session.nodeId);
  }

  #endIfUnread({ nodeId, address, out, end }: Session): void {
    if (out.bytes <= MAX_UNREAD_BYTES) return;
    this.#options.refusals.note(nodeId, address, "its agent does not read the messages of its session");
    const reason = `the agent has not read ${out.bytes >> 20} MiB of messages: open a new session`;
    end(new TswarmError("unavailable", reason));
  }

  #onLate(nodeId: string, silentMs: number): void {
    const at = this.#options.clock.now() - silentMs;
    // The silence of an awaited node counts from the election, but may have begun under the former leader.
    const contact = this.#awaited.has(nodeId)
      ? { heardAt: at - MISSED_PERIODS * heartbeatPeriodMs(this.#state), toldAt: at }
      : { heardAt: at, toldAt: this.#endedAt.get(nodeId) };
    this.#surveys!.begin(nodeId, { ...contact, heardAt: Math.ceil(contact.heardAt) });
  }

  #onSilent(nodeId: string, silentMs: number): void {
    this.#options.logger.warn("node missed its heartbeats, marking it as down", { nodeId, silentMs });
    this.#markDown(nodeId, `no heartbeat for ${Math.round(silentMs / 100) / 10} s`, this.#surveys!.verdictOf(nodeId));
  }

  #onHostLost(nodeId: string, witnesses: readonly string[]): void {
    const reason = `no heartbeat, and its host does not answer ${witnesses.join(" or ")}`;
    const waits = this.#state.tasksOfNode(nodeId).some((task) => needsPatience(this.#state, task));
    const state = waits ? "disconnected" : "down";
    this.#options.logger.warn(`other nodes can't reach a node, marking it as ${state}`, { nodeId, witnesses });
    if (waits) return void this.#markDisconnected(nodeId, reason);
    this.#heartbeats?.forget(nodeId);
    this.#markDown(nodeId, reason, undefined);
  }

  /** The deadline for its heartbeats stays. */
  #markDisconnected(nodeId: string, reason: string): void {
    this.#sessions.get(nodeId)?.end(new TswarmError("unavailable", `${reason}: open a new session`));
    this.#options.replicated
      .write((tx, ctx) => {
        if (isReady(tx.get("node", nodeId))) setNodeState(tx, ctx, nodeId, NodeState.NODE_DISCONNECTED, reason);
      })
      .catch((error) => this.#options.logger.warn("failed to write node state", { nodeId, error }));
  }

  #markDown(nodeId: string, reason: string, found: Surveyed | undefined): void {
    this.#awaited.delete(nodeId);
    this.#sessions.get(nodeId)?.end(new TswarmError("unavailable", `${reason}: open a new session`));
    this.#views.nodeLost(nodeId);
    this.#silentNodes.add(nodeId, found, reason);
  }

  /** Corrects the state of a node that opened a session while it was being marked as down or disconnected. */
  #ensureReady({ nodeId, leaves }: Connection): void {
    const node = this.#state.get("node", nodeId);
    if (leaves || (node?.status?.state !== NodeState.NODE_DOWN && !isDisconnected(node))) return;
    this.#options.replicated
      .write((tx, ctx) => applyNodeSession(tx, ctx, nodeId, { description: undefined, addr: undefined }))
      .catch((error) => this.#options.logger.warn("failed to write node state", { nodeId, error }));
  }

  #sendManagers({ nodeId, out }: Session): void {
    out.put("managers", () => {
      const [cluster, node] = [this.#state.cluster(), this.#state.get("node", nodeId)];
      const value = {
        managers: this.#options.managers().map((manager) => ({
          ...manager,
          addr: managerAddressFor(node, this.#state.get("node", manager.nodeId), manager.addr),
        })),
        node: node?.spec,
        caCertificatesPem: Buffer.from(cluster ? trustedRoots(cluster) : ""),
        certificatesSince: node?.certificatesSince ?? 0,
        renewWithinMs: this.#state.count("node") * RENEWAL_MS,
      };
      return { message: { $case: "managers", value } };
    });
  }

  /** All nodes get the same object, so that it is encoded only once. */
  readonly #heartbeatAck = (): ManagerMessage => {
    const periodMs = heartbeatPeriodMs(this.#state);
    if (this.#ack?.periodMs !== periodMs)
      this.#ack = { periodMs, message: { message: { $case: "heartbeatAck", value: { heartbeatMs: periodMs } } } };
    return this.#ack.message;
  };
}
