// The dispatcher runs on the leader and serves the sessions of agents. This file passes their messages and the changes of the
// state to its three parts: connections.ts, view-sender.ts and report-writer.ts.

import { TswarmError } from "#base/errors.ts";
import { createWaits, earliest, type Waits } from "#base/flow-control/waits.ts";
import { messageBytes } from "#base/message-bytes.ts";
import { createAdmission } from "#control-plane/nodes/dispatcher/admission.ts";
import { type Broker, createBroker } from "#control-plane/nodes/dispatcher/broker.ts";
import { type ConnectionOptions, Connections } from "#control-plane/nodes/dispatcher/connections.ts";
import { imageRecordHandlers } from "#control-plane/nodes/dispatcher/image-records.ts";
import { createImageRelay } from "#control-plane/nodes/dispatcher/image-relay.ts";
import { createMoveTasks } from "#control-plane/nodes/dispatcher/move-tasks.ts";
import { createPrefetch, type Prefetch } from "#control-plane/nodes/dispatcher/prefetch.ts";
import { createReportDenial } from "#control-plane/nodes/dispatcher/report-denial.ts";
import {
  createDescriptionWriter,
  createStatusWriter,
  type DescriptionWriter,
} from "#control-plane/nodes/dispatcher/report-writer.ts";
import { followReturns } from "#control-plane/nodes/dispatcher/respread.ts";
import { SecondHosts } from "#control-plane/nodes/dispatcher/second-hosts.ts";
import { createServiceImages } from "#control-plane/nodes/dispatcher/service-images.ts";
import type { Session } from "#control-plane/nodes/dispatcher/session.ts";
import { createSessionBudgets } from "#control-plane/nodes/dispatcher/session-budgets.ts";
import { shareBarriers } from "#control-plane/nodes/dispatcher/shared-barrier.ts";
import { createTestOverlays } from "#control-plane/nodes/dispatcher/test-overlays.ts";
import { ViewSender } from "#control-plane/nodes/dispatcher/view-sender.ts";
import { createFaultExpiry, type FaultExpiry } from "#control-plane/nodes/faults/expiry.ts";
import type { StateBatch, StateEvent } from "#control-plane/state/types.ts";
import type { AgentMessage, DispatcherDefinition, ManagerMessage, StreamRequest } from "#proto/gen/dispatcher.ts";
import { isManager, nodeState } from "#proto/model/node.ts";
import { nodeNameOr } from "#proto/model/object-names.ts";
import type { HandshakeQueue } from "#proto/rpc/handshake-queue.ts";
import type { Handlers, RpcContext } from "#proto/rpc/server.ts";
import { createRecordVolumes } from "./volume-records.ts";

/** A node that shuts down waits this long at most until the others know where its tasks have moved. */
const MOVED_VIEWS_MS = 2_000;
/** The test of firewalls waits this long at most until nodes know the one that has joined. */
const JOINED_VIEWS_MS = 5_000;

export type DispatcherOptions = ConnectionOptions & {
  /** The connections that wait for their TLS handshake. */
  readonly handshakes?: Omit<HandshakeQueue, "add">;
};

export type Dispatcher = {
  readonly handlers: Handlers<DispatcherDefinition>;
  /**
   * Must be awaited before the node of a new session is checked. A deposed leader that has not noticed yet would serve
   * stale state, in which the newest nodes are missing. Throws `not_leader`.
   */
  ready(method?: string): Promise<void>;
  /** Resolves in a turn of the event loop of its own, after the sessions that are being opened have had theirs. */
  ownTurn(): Promise<void>;
  readonly broker: Broker;
  readonly prefetch: Prefetch;
  readonly faultRemainingMs: FaultExpiry["remainingMs"];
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
  /** The ids of the nodes that have not connected since this manager began to lead. */
  readonly awaitedNodes: () => string[];
  /** For how long a node has not been heard while the leader could hear, in ms. Undefined if it is down. */
  silenceOf(nodeId: string): number | undefined;
  /** Sends every agent the managers' addresses. */
  announceManagers(): void;
};

const createSessionHandler = (
  options: ConnectionOptions,
  connections: Connections,
  views: ViewSender,
  descriptions: DescriptionWriter,
  waits: Waits,
  secondHosts: SecondHosts,
): Dispatcher["handlers"]["session"] => {
  const { clock, logger } = options;
  const budgets = createSessionBudgets(clock);
  const admission = createAdmission({ ...options, descriptions, connections });
  const writeStatuses = createStatusWriter(options);

  /** Handles a message. Returns undefined, or a promise if that takes longer. */
  const receive = (session: Session, { message }: AgentMessage): Promise<unknown> | undefined => {
    connections.heard(session.nodeId, message?.$case === "heartbeat");
    switch (message?.$case) {
      case "statuses": {
        const updates = admission.statuses(session, message.value.updates);
        const bytes = messageBytes(updates);
        budgets.reported(session.nodeId, message.value.updates.length, bytes);
        return writeStatuses({ session, sequence: message.value.sequence, updates, bytes });
      }
      case "description":
        budgets.described(session.nodeId, message.value);
        return descriptions.receive(session, admission.description(session, message.value));
      case "applied":
        return void views.applied(session, message.value.sequence);
      case "silentHosts":
        return void connections.witnesses?.report(session.nodeId, message.value);
      case "leave":
        return connections.leave(session.nodeId);
      default:
        return undefined;
    }
  };

  /** Handles all messages of a session. Most are heartbeats, which need no promise of their own. */
  const receiveAll = async (session: Session, messages: AsyncIterator<AgentMessage>): Promise<void> => {
    for (let next = await messages.next(); !next.done && !session.ended; next = await messages.next()) {
      const handled = receive(session, next.value);
      if (handled !== undefined) await waits.during(handled);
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
    await secondHosts.admit(nodeId, context.address, start);
    await budgets.begin(nodeId, start, context.signal);
    await waits.during(views.ownTurn());
    context.signal.throwIfAborted();
    const session = await waits.during(admission.open(start, context, () => connections.begin(nodeId, context)));
    logger.info("session opened", { nodeId, session: session.id });
    receiveAll(session, iterator).catch((error) => session.out.fail(error));
    return session;
  };

  return async function* (messages, context) {
    const session = await open(messages, context);
    try {
      for await (const next of session.out) {
        if (next.message?.$case === "assignments") await views.encodeAhead(session, next.message.value);
        if (!session.ended) yield next;
      }
    } finally {
      session.end(new TswarmError("unavailable", "the session has ended"));
      logger.info("session ended", { nodeId: session.nodeId, session: session.id });
    }
  };
};

/** Asks an agent to open a stream. Returns false if it has no session. */
const requestStream = (session: Session | undefined, request: StreamRequest): boolean => {
  if (session === undefined) return false;
  const make = (): ManagerMessage => ({ message: { $case: "stream", value: request } });
  session.out.put(`stream ${request.streamId}`, make, messageBytes(request));
  session.endIfUnread();
  return !session.ended;
};

export const createDispatcher = (options: DispatcherOptions): Dispatcher => {
  const { replicated, clock, newId } = options;
  const { state } = replicated;
  const sessionOf = (nodeId: string): Session | undefined => connections.sessions.get(nodeId);
  const nameOf = (nodeId: string): string => nodeNameOr(state.get("node", nodeId), nodeId);
  const broker = createBroker(
    (nodeId, request) => requestStream(sessionOf(nodeId), request),
    newId,
    clock,
    nameOf,
    (nodeId): boolean => connections.isAwaited(nodeId),
  );
  const prefetch = createPrefetch(state, broker);
  const faults = createFaultExpiry(options);
  const respread = followReturns(options);
  const views = new ViewSender(clock);
  const connections = new Connections(options, views, broker);
  const descriptions = createDescriptionWriter(options, sessionOf);
  /** Agents that the leader keeps waiting. A node's own excess of messages or sessions does not count. */
  const waits = createWaits(clock);
  const secondHosts = new SecondHosts(options, connections, broker);
  const barrier = shareBarriers(clock, () => replicated.barrier(), options.handshakes?.waitingSince);
  let unwatch: (() => void) | undefined;

  // Streams outlast sessions and leadership, so a former leader watches too.
  state.watch(({ events }) => {
    for (const { table, action, object } of events) {
      if (table !== "node") continue;
      const isDown = nodeState(object) === "down" && sessionOf(object.id) === undefined;
      if (isDown || action === "remove") broker.nodeLost(object.id);
    }
  });

  const announceManagers = (): void => {
    for (const nodeId of connections.sessions.keys()) connections.nodeChanged(nodeId);
  };

  const onBatch = (batch: StateBatch): void => {
    views.update(batch);
    for (const { table, action, object } of batch.events) {
      if (table === "cluster") connections.witnesses?.clusterChanged();
      if (table !== "node") continue;
      if (action === "remove") {
        descriptions.forget(object.id);
        connections.nodeRemoved(object.id);
      } else connections.nodeChanged(object.id);
    }
    if (batch.events.some(movesManager)) announceManagers();
  };

  return {
    broker,
    prefetch,
    faultRemainingMs: faults.remainingMs,
    ownTurn: () => views.ownTurn(),
    async ready() {
      connections.requireLeader();
      await waits.during(barrier());
      connections.requireLeader();
    },
    handlers: {
      session: createSessionHandler(options, connections, views, descriptions, waits, secondHosts),
      serve: (frames, context) => broker.serve(frames, context),
      fetchImage: createImageRelay(state, broker, clock, prefetch),
      findServiceImages: createServiceImages(state, clock),
      ...imageRecordHandlers(replicated, clock),
      recordVolumes: createRecordVolumes(replicated, clock),
      reportDenial: createReportDenial(replicated, clock),
      testOverlays: createTestOverlays(state, broker, clock, (nodeId) => views.caughtUp(nodeId, JOINED_VIEWS_MS)),
      moveTasks: createMoveTasks(replicated, clock, () => views.allCaughtUp(MOVED_VIEWS_MS)),
    },
    start(formerLeader) {
      faults.start();
      respread.start();
      views.start(state, faults.remainingMs);
      unwatch = state.watch(onBatch);
      connections.start(formerLeader, () => earliest(options.handshakes?.hostWaitingSince(), waits.since()));
      broker.start();
      secondHosts.start();
    },
    stop(addr) {
      const leaderAddr = addr || undefined;
      const error = new TswarmError("not_leader", "this manager is no longer the leader", { leaderAddr });
      unwatch?.();
      faults.stop();
      respread.stop();
      views.stop();
      broker.stop(error);
      secondHosts.stop();
      connections.stop(error);
    },
    caughtUp: (nodeId, limitMs) => views.caughtUp(nodeId, limitMs),
    sessions: () => connections.sessions.size,
    awaitedNodes: () => connections.awaitedNodes(),
    silenceOf: (nodeId) => connections.silenceOf(nodeId),
    announceManagers,
  };
};

const movesManager = ({ table, object, previous }: StateEvent): boolean =>
  table === "node" &&
  isManager(object) &&
  (object.spec?.publicAddr !== previous?.spec?.publicAddr || object.spec?.site !== previous?.spec?.site);
