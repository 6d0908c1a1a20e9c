// The dispatcher runs on the leader and serves the sessions of agents. It sends each agent its node view and later
// changes, and receives heartbeats, statuses and descriptions. Changes are collected for a few milliseconds, so that a
// burst of commits becomes one message. In the same way the statuses of all nodes are written with one command.

import type { Clock } from "#base/clock.ts";
import { fieldError, TswarmError } from "#base/errors.ts";
import { createOutbox, type Outbox } from "#base/flow-control/outbox.ts";
import type { Logger } from "#base/log.ts";
import { messageBytes } from "#base/message-bytes.ts";
import { createHeartbeats, type Heartbeats, heartbeatPeriodMs } from "#control-plane/controllers/heartbeats.ts";
import { createAdmission, statusWrites } from "#control-plane/dispatcher/admission.ts";
import { type Broker, createBroker } from "#control-plane/dispatcher/broker.ts";
import { createDescriptionLimit } from "#control-plane/dispatcher/description-limit.ts";
import { encodeNetworksInSteps } from "#control-plane/dispatcher/encode-views.ts";
import { createImageRelay } from "#control-plane/dispatcher/image-relay.ts";
import { type LeavingTasks, trackLeavingTasks } from "#control-plane/dispatcher/leaving-tasks.ts";
import { createMoveTasks } from "#control-plane/dispatcher/move-tasks.ts";
import { createPacedSends } from "#control-plane/dispatcher/paced-sends.ts";
import { createPrefetch, type Prefetch } from "#control-plane/dispatcher/prefetch.ts";
import { createServiceImages } from "#control-plane/dispatcher/service-images.ts";
import { createSessionBudgets } from "#control-plane/dispatcher/session-budgets.ts";
import { createSilentNodes } from "#control-plane/dispatcher/silent-nodes.ts";
import { createUnsentView, type UnsentView } from "#control-plane/dispatcher/unsent-view.ts";
import { type Operation, writeAll } from "#control-plane/dispatcher/write-all.ts";
import { trustedRoots } from "#control-plane/identity/issuing-ca.ts";
import type { Refusals } from "#control-plane/identity/refusals.ts";
import { createNodeViews, type NodeViews, type ViewChanges } from "#control-plane/node-view/node-views.ts";
import { applyNodeSession, leaveNode } from "#control-plane/operations/nodes.ts";
import type { ReplicatedState } from "#control-plane/replicated/replicated-state.ts";
import { comesFrom } from "#control-plane/reports/node-report.ts";
import type { StateBatch } from "#control-plane/state/types.ts";
import type {
  AgentMessage,
  Assignments,
  DispatcherDefinition,
  ManagerAddr,
  ManagerMessage,
  SessionStart,
  StatusUpdates,
  TaskStatusUpdate,
} from "#proto/gen/dispatcher.ts";
import { NodeState } from "#proto/gen/types.ts";
import { nodeNameOr } from "#proto/model/object-names.ts";
import type { Handlers, RpcContext } from "#proto/rpc/server.ts";

/** How long statuses are collected. Longer than a burst of them, and much shorter than a container start. */
const COLLECT_MS = 10;
/** Items of networks are encoded for the first node that gets them. That takes as long as copying this many bytes. */
const ITEM_BYTES = 6 << 10;
/** The session of an agent with more unread data than this is ended. The next one begins with a complete view. */
const MAX_UNREAD_BYTES = 32 << 20;
/** Further statuses are written by the next command. Each takes some 0.1 ms, most of it for the views of other nodes. */
const MAX_STATUSES_PER_COMMAND = 250;
/** No further messages are read from an agent while more than this of its reports is not committed. */
const MAX_UNWRITTEN_BYTES = 1 << 20;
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
/** A node that shuts down waits this long at most until the others know where its tasks have moved. */
const MOVED_VIEWS_MS = 2_000;

const nodeRemoved = (): TswarmError =>
  fieldError("removed", "node", "it was removed from the cluster", "Join it again with a token");

/** The host of "host:port". */
const hostOf = (address: string): string => address.replace(/:\d+$/, "");

type Session = {
  readonly id: string;
  readonly nodeId: string;
  /** "host:port" from which the agent connected. */
  readonly address: string;
  readonly reset: () => void;
  readonly out: Outbox<ManagerMessage>;
  readonly view: UnsentView;
  /** The heartbeat period that the agent was told last. */
  heartbeatMs: number;
  /** The size of reports that are not committed yet, in bytes. */
  unwritten: number;
  ended: boolean;
  /** The node is leaving the cluster. */
  leaves: boolean;
  /** The agent has applied all view changes up to this sequence. */
  applied: number;
  /** How many `description` messages the agent has sent. */
  descriptions: number;
  /** Callers of `caughtUp`, with the sequence that they wait for. */
  readonly waiting: Set<{ readonly sequence: number; readonly done: (isApplied: boolean) => void }>;
};

type Report = {
  readonly session: Session;
  readonly sequence: number;
  readonly updates: readonly TaskStatusUpdate[];
  readonly bytes: number;
};

export type Dispatcher = {
  readonly handlers: Handlers<DispatcherDefinition>;
  /**
   * Must be awaited before the node of a new session is checked. A deposed leader that has not noticed yet would serve
   * stale state, in which the newest nodes are missing. Throws `not_leader`.
   */
  ready(): Promise<void>;
  readonly broker: Broker;
  readonly prefetch: Prefetch;
  /**
   * Must be called when this manager has become the leader and has applied all entries of earlier terms.
   * @param formerLeader see `Heartbeats.expect`
   */
  start(formerLeader?: string): void;
  /** Ends all sessions, so that the agents connect to the new leader. */
  stop(leaderAddr: string): void;
  /**
   * Resolves with true when the node has applied all current view changes. Resolves with false after `limitMs`, and
   * when the node has no session.
   */
  caughtUp(nodeId: string, limitMs: number): Promise<boolean>;
  /** The number of agents with a session. */
  readonly sessions: () => number;
  /** Sends every agent the managers' addresses. */
  announceManagers(): void;
};

export type DispatcherOptions = {
  readonly replicated: ReplicatedState;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly newId: () => string;
  readonly managers: () => ManagerAddr[];
  readonly leaderAddr: () => string;
  /** Records invalid messages of agents, and agents that don't read their messages. */
  readonly refusals: Pick<Refusals, "note">;
};

export const createDispatcher = ({
  replicated,
  clock,
  logger,
  newId,
  managers,
  leaderAddr,
  refusals,
}: DispatcherOptions): Dispatcher => {
  const { state } = replicated;
  const sessions = new Map<string, Session>();
  const heartbeatMs = () => heartbeatPeriodMs(state);
  type Active = {
    readonly views: NodeViews;
    readonly heartbeats: Heartbeats;
    readonly leaving: LeavingTasks;
    /** Nodes that were up when this manager became the leader and have not connected since. They may still do so. */
    readonly awaited: Set<string>;
    readonly unwatch: () => void;
  };
  let active: Active | undefined;
  const isAt = (nodeId: string, addr: string): boolean => {
    const session = sessions.get(nodeId);
    return session === undefined ? active?.awaited.has(nodeId) === true : comesFrom(session.address, addr);
  };
  const endSessionOf = (nodeId: string): void => {
    const session = sessions.get(nodeId);
    const reason = "another node connects from this address";
    if (session) end(session, fieldError("conflict", "addr", reason, "Choose another one with --advertise-addr"));
  };
  const descriptions = createDescriptionLimit(clock, async (nodeId, accepted) => {
    // The next session begins with a newer description.
    const session = sessions.get(nodeId);
    if (session === undefined) return;
    const count = session.descriptions;
    await writeNode("failed to write node description", nodeId, (tx, ctx) =>
      applyNodeSession(tx, ctx, nodeId, { ...accepted, addr: undefined }),
    );
    session.out.put("descriptionAck", () => ({ message: { $case: "descriptionAck", value: { count } } }));
  });
  const budgets = createSessionBudgets(clock);
  const silentNodes = createSilentNodes(replicated, clock, logger);
  const admission = createAdmission({ replicated, logger, refusals, descriptions, isAt, endSession: endSessionOf });

  const sendManagers = ({ nodeId, out }: Session): void =>
    out.put("managers", () => {
      const [cluster, node] = [state.cluster(), state.get("node", nodeId)];
      const value = {
        managers: managers(),
        node: node?.spec,
        caCertificatesPem: Buffer.from(cluster ? trustedRoots(cluster) : ""),
        certificatesSince: node?.certificatesSince ?? 0,
        renewWithinMs: state.count("node") * RENEWAL_MS,
      };
      return { message: { $case: "managers", value } };
    });

  // ---- node views -----------------------------------------------------------------------------------------------
  const sendView = (session: Session): void => {
    const { nodeId, view, out, ended } = session;
    if (ended) return;
    if (active?.views.buildNetworks(nodeId) === false) return void ownTurn().then(() => sendView(session));
    const makeMessage = (): ManagerMessage | undefined => {
      const value = view.next();
      return value && { message: { $case: "assignments", value } };
    };
    out.put("assignments", makeMessage, view.bytes);
    endIfUnread(session);
  };

  const encodeAhead = async (session: Session, view: Assignments): Promise<void> => {
    const steps = encodeNetworksInSteps(view);
    while (!session.ended && !steps.next().done) await ownTurn();
  };

  const sendUnsent = (session: Session): number | undefined => {
    const { nodeId, view, ended } = session;
    if (ended || view.newest === view.sequence) return undefined;
    const bytes = view.bytes + (active?.views.newItems(nodeId) ?? 0) * ITEM_BYTES;
    sendView(session);
    return bytes;
  };
  const sendOwnChanges = createPacedSends(clock, sendUnsent, true);
  /** Each task changes its networks for many nodes. Changes for a single node don't wait for their messages. */
  const sendNetworkChanges = createPacedSends(clock, sendUnsent);

  const sendChanges = (nodeId: string, changes: ViewChanges): void => {
    const session = sessions.get(nodeId);
    if (!session) return;
    session.view.change(changes);
    const hasOwn = changes.put.length + changes.remove.length > 0;
    (hasOwn ? sendOwnChanges : sendNetworkChanges)(session);
  };

  const onBatch = (batch: StateBatch): void => {
    if (!active) return;
    const { nodes, networks } = active.views.update(batch);
    for (const [nodeId, changes] of nodes) sendChanges(nodeId, changes);
    active.leaving.update(batch.events, networks);
    for (const event of batch.events) if (event.table === "node") onNode(event.object.id, event.action === "remove");
  };

  const onNode = (nodeId: string, removed: boolean): void => {
    if (removed) {
      active?.heartbeats.forget(nodeId);
      descriptions.forget(nodeId);
      active?.leaving.nodeLost(nodeId);
    }
    const session = sessions.get(nodeId);
    if (!session) return;
    if (removed) {
      end(session, nodeRemoved());
      return;
    }
    ensureReady(session);
    sendManagers(session);
  };

  // ---- task statuses --------------------------------------------------------------------------------------------
  const reports: Report[] = [];
  let writing = false;
  let written = Promise.withResolvers<void>();
  const nextReports = (): Report[] => {
    let statuses = 0;
    const end = reports.findIndex(({ updates }) => (statuses += updates.length) >= MAX_STATUSES_PER_COMMAND);
    return reports.splice(0, end < 0 ? reports.length : end + 1);
  };
  const writeReports = async (): Promise<void> => {
    if (writing || reports.length === 0) return;
    writing = true;
    const batch = nextReports();
    try {
      const writers = new Map<Operation, Session>();
      for (const { session, updates } of batch)
        for (const operation of statusWrites(session.nodeId, updates)) writers.set(operation, session);
      const failed = await writeAll(replicated.write, [...writers.keys()]);
      const errors = new Map([...failed].map(([operation, error]) => [writers.get(operation)!, error]));
      for (const { session, sequence } of batch)
        if (!errors.has(session))
          session.out.put("statusAck", () => ({ message: { $case: "statusAck", value: { sequence } } }));
      for (const [session, error] of errors) {
        logger.warn("failed to write task statuses", { nodeId: session.nodeId, error });
        end(session, error);
      }
    } catch (error) {
      // Agents send unacknowledged statuses again in their next session.
      logger.warn("failed to write task statuses", { error, count: batch.length });
      for (const { session } of batch) end(session, error);
    } finally {
      writing = false;
      for (const { session, bytes } of batch) session.unwritten -= bytes;
      written.resolve();
      written = Promise.withResolvers();
      if (reports.length > 0) clock.after(batch.length > 1 ? 0 : COLLECT_MS, () => void writeReports());
    }
  };
  const report = (entry: Report): void => {
    entry.session.unwritten += entry.bytes;
    if (reports.push(entry) === 1 && !writing) clock.after(COLLECT_MS, () => void writeReports());
  };

  // ---- sessions -------------------------------------------------------------------------------------------------
  /**
   * Resolves in a turn of the event loop of its own. After a change of the leader all agents connect at once, and each gets
   * its complete view: without pauses, heartbeats to the other managers would come too late.
   */
  let lastTurn = Promise.resolve();
  const ownTurn = (): Promise<void> => {
    lastTurn = lastTurn.then(() => new Promise((resolve) => clock.after(0, resolve)));
    return lastTurn;
  };

  const end = (session: Session, error: unknown): void => {
    if (session.ended) return;
    session.ended = true;
    clock.after(RESET_MS, session.reset);
    for (const waiter of session.waiting) waiter.done(false);
    session.out.fail(error);
    if (sessions.get(session.nodeId) === session) {
      sessions.delete(session.nodeId);
      active?.views.unsubscribe(session.nodeId);
      active?.leaving.sessionLost(session.nodeId);
      broker.abandon(session.nodeId);
    }
  };

  const endIfUnread = (session: Session): void => {
    const { nodeId, address, out } = session;
    if (out.bytes <= MAX_UNREAD_BYTES) return;
    refusals.note(nodeId, address, "its agent does not read the messages of its session");
    const reason = `the agent has not read ${out.bytes >> 20} MiB of messages: open a new session`;
    end(session, new TswarmError("unavailable", reason));
  };

  /** Writes to the state. If that fails, logs `failure` with the error. */
  const writeNode = (
    failure: string,
    nodeId: string,
    operation: Parameters<typeof replicated.write>[0],
  ): Promise<unknown> => replicated.write(operation).catch((error) => logger.warn(failure, { nodeId, error }));

  const onSilent = (nodeId: string, silentMs: number): void => {
    logger.warn("node missed its heartbeats, marking it as down", { nodeId, silentMs });
    active?.awaited.delete(nodeId);
    const session = sessions.get(nodeId);
    if (session) end(session, new TswarmError("unavailable", "no heartbeat for three periods: open a new session"));
    active?.leaving.nodeLost(nodeId);
    silentNodes.add(nodeId, `no heartbeat for ${Math.round(silentMs / 100) / 10} s`);
  };

  /** Corrects the state of a node that opened a session while it was being marked as down. */
  const ensureReady = ({ nodeId, leaves }: Session): void => {
    if (leaves || state.get("node", nodeId)?.status?.state !== NodeState.NODE_DOWN) return;
    writeNode("failed to write node state", nodeId, (tx, ctx) =>
      applyNodeSession(tx, ctx, nodeId, { description: undefined, addr: undefined }),
    );
  };

  /**
   * Refuses a second host with the identity of a connected node, which happens when a disk was copied. The two would
   * end each other's sessions and stop each other's containers. A node whose address has changed can connect at once if
   * it knows the id of its old session, and otherwise after that has missed its heartbeats.
   */
  const refuseSecondHost = (nodeId: string, address: string, { formerSessionId }: SessionStart): void => {
    const present = sessions.get(nodeId);
    if (present === undefined || present.id === formerSessionId || hostOf(present.address) === hostOf(address)) return;
    refusals.note(nodeId, address, `it has the same identity as the node at ${hostOf(present.address)}`);
    throw fieldError(
      "conflict",
      "node",
      `it is already connected from ${hostOf(present.address)}`,
      "If this host's disk is a copy, run `tsctl cluster leave --force` here, then join again",
    );
  };

  const begin = (nodeId: string, { address, reset }: RpcContext): Session => {
    if (!active) throw notLeader();
    const { views, leaving } = active;
    // The removal may have been applied together with the data of this session.
    if (state.get("node", nodeId) === undefined) throw nodeRemoved();
    const old = sessions.get(nodeId);
    if (old) end(old, new TswarmError("unavailable", "the node opened a newer session"));
    const view = views.subscribe(nodeId);
    view.put.push(...leaving.sessionOpened(nodeId));
    const session: Session = {
      id: newId(),
      nodeId,
      address,
      reset,
      out: createOutbox(),
      view: createUnsentView(view, () => views.readNetworks(nodeId)),
      heartbeatMs: heartbeatMs(),
      unwritten: 0,
      ended: false,
      leaves: false,
      applied: 0,
      descriptions: 0,
      waiting: new Set(),
    };
    sessions.set(nodeId, session);
    active.awaited.delete(nodeId);
    silentNodes.delete(nodeId);
    active.heartbeats.beat(nodeId, session.heartbeatMs);
    ensureReady(session);
    const cluster = state.cluster()!;
    const node = state.get("node", nodeId);
    const accepted = {
      sessionId: session.id,
      heartbeatMs: session.heartbeatMs,
      clusterId: cluster.id,
      dataPathPort: cluster.spec?.dataPathPort ?? 0,
      node: node?.spec,
    };
    session.out.put("accepted", () => ({ message: { $case: "accepted", value: accepted } }));
    broker.connected(nodeId);
    sendManagers(session);
    sendView(session);
    return session;
  };

  const leave = async (session: Session): Promise<void> => {
    const { nodeId } = session;
    session.leaves = true;
    logger.info("node is leaving the cluster", { nodeId });
    await replicated.write((tx, ctx) => leaveNode(tx, ctx, nodeId));
    active?.heartbeats.forget(nodeId);
    active?.leaving.nodeLost(nodeId);
    // A session that ends without an error tells the agent that the node's departure is committed.
    session.out.end();
    end(session, new TswarmError("unavailable", "the node has left the cluster"));
  };

  let ack: { readonly periodMs: number; readonly message: ManagerMessage } | undefined;
  /** All nodes get the same object, so that it is encoded only once. */
  const heartbeatAck = (): ManagerMessage => {
    const periodMs = heartbeatMs();
    if (ack?.periodMs !== periodMs)
      ack = { periodMs, message: { message: { $case: "heartbeatAck", value: { heartbeatMs: periodMs } } } };
    return ack.message;
  };

  const receiveStatuses = async (session: Session, { updates: given, sequence }: StatusUpdates): Promise<void> => {
    const updates = admission.statuses(session, given);
    const bytes = messageBytes(updates);
    budgets.reported(session.nodeId, given.length, bytes);
    report({ session, sequence, updates, bytes });
    while (session.unwritten > MAX_UNWRITTEN_BYTES) await written.promise;
  };

  /** Handles a message. Returns undefined, or a promise if that takes longer. */
  const receive = (session: Session, { message }: AgentMessage): Promise<unknown> | undefined => {
    const periodMs = heartbeatMs();
    // The agent learns of a new period with the next answer.
    active?.heartbeats.beat(session.nodeId, Math.max(periodMs, session.heartbeatMs));
    switch (message?.$case) {
      case "heartbeat":
        session.heartbeatMs = periodMs;
        session.out.put("heartbeatAck", heartbeatAck);
        return undefined;
      case "statuses":
        return receiveStatuses(session, message.value);
      case "applied":
        if (sessions.get(session.nodeId) !== session) return undefined;
        active?.leaving.applied(session.nodeId, message.value.sequence);
        session.applied = message.value.sequence;
        for (const waiter of session.waiting) if (waiter.sequence <= session.applied) waiter.done(true);
        return undefined;
      case "leave":
        return leave(session);
      case "description":
        session.descriptions++;
        budgets.described(session.nodeId, message.value);
        return descriptions.offer(session.nodeId, admission.description(session, message.value));
      default:
        return undefined;
    }
  };

  /** Handles all messages of a session. Most are heartbeats, which need no promise of their own. */
  const receiveAll = async (session: Session, messages: AsyncIterator<AgentMessage>): Promise<void> => {
    for (let next = await messages.next(); !next.done && !session.ended; next = await messages.next()) {
      const handled = receive(session, next.value);
      if (handled !== undefined) await handled;
      const rested = budgets.next(session.nodeId);
      if (rested !== undefined) await rested;
    }
    session.out.end();
  };

  /** The first message has the statuses of all tasks of the node. The session must not keep it in memory. */
  const open = async (messages: AsyncIterable<AgentMessage>, context: RpcContext): Promise<Session> => {
    const { nodeId } = context.peer!;
    const iterator = messages[Symbol.asyncIterator]();
    const first = await iterator.next();
    if (first.done || first.value.message?.$case !== "start")
      throw new TswarmError("invalid", "the first message of a session must be `start`");
    const start = first.value.message.value;
    refuseSecondHost(nodeId, context.address, start);
    await budgets.begin(nodeId, start, context.signal);
    await ownTurn();
    const session = await admission.open(start, context, () => begin(nodeId, context));
    logger.info("session opened", { nodeId, session: session.id });
    receiveAll(session, iterator).catch((error) => session.out.fail(error));
    return session;
  };

  const notLeader = (): TswarmError =>
    new TswarmError(
      "not_leader",
      "this manager is not the leader",
      leaderAddr() === "" ? {} : { leaderAddr: leaderAddr() },
    );

  const broker = createBroker(
    (nodeId, request) => {
      const session = sessions.get(nodeId);
      if (session === undefined) return false;
      const make = (): ManagerMessage => ({ message: { $case: "stream", value: request } });
      session.out.put(`stream ${request.streamId}`, make, messageBytes(request));
      endIfUnread(session);
      return !session.ended;
    },
    newId,
    clock,
    (nodeId) => nodeNameOr(state.get("node", nodeId), nodeId),
  );

  const prefetch = createPrefetch(state, broker);
  const dispatcher: Dispatcher = {
    broker,
    prefetch,
    async ready() {
      if (!active) throw notLeader();
      await replicated.barrier();
      if (!active) throw notLeader();
    },
    handlers: {
      async *session(messages, context) {
        const session = await open(messages, context);
        try {
          for await (const next of session.out) {
            if (next.message?.$case === "assignments") await encodeAhead(session, next.message.value);
            if (!session.ended) yield next;
          }
        } finally {
          end(session, new TswarmError("unavailable", "the session has ended"));
          logger.info("session ended", { nodeId: session.nodeId, session: session.id });
        }
      },
      serve: (frames, context) => broker.serve(frames, context),
      fetchImage: createImageRelay(state, broker, clock, prefetch),
      findServiceImages: createServiceImages(state, clock),
      moveTasks: createMoveTasks(replicated, clock, () =>
        Promise.all([...sessions.keys()].map((nodeId) => dispatcher.caughtUp(nodeId, MOVED_VIEWS_MS))),
      ),
    },
    start(formerLeader) {
      const heartbeats = createHeartbeats({ clock, periodMs: heartbeatMs, onSilent });
      const leaving = trackLeavingTasks({
        state,
        sequenceOf: (nodeId) => sessions.get(nodeId)?.view.sequence,
        send: sendChanges,
      });
      // Nodes that have only registered have never had a session.
      const expected = [...state.all("node")]
        .filter((node) => node.status?.state !== NodeState.NODE_DOWN && node.joinKey === "")
        .map((node) => node.id);
      const awaited = new Set(expected);
      active = { views: createNodeViews(state), heartbeats, leaving, awaited, unwatch: state.watch(onBatch) };
      heartbeats.expect(expected, formerLeader);
      broker.start();
    },
    stop(addr) {
      active?.unwatch();
      active?.heartbeats.stop();
      silentNodes.clear();
      active = undefined;
      const error = new TswarmError(
        "not_leader",
        "this manager is no longer the leader",
        addr === "" ? {} : { leaderAddr: addr },
      );
      broker.stop(error);
      for (const session of [...sessions.values()]) end(session, error);
    },
    caughtUp(nodeId, limitMs) {
      const session = sessions.get(nodeId);
      if (session === undefined) return Promise.resolve(false);
      if (session.applied >= session.view.newest) return Promise.resolve(true);
      const sequence = session.view.newest;
      return new Promise((resolve) => {
        const cancel = clock.after(limitMs, () => waiter.done(false));
        const waiter = {
          sequence,
          done: (isApplied: boolean) => {
            cancel();
            session.waiting.delete(waiter);
            resolve(isApplied);
          },
        };
        session.waiting.add(waiter);
      });
    },
    sessions: () => sessions.size,
    announceManagers() {
      for (const session of sessions.values()) onNode(session.nodeId, false);
    },
  };
  return dispatcher;
};
