// The streams to managers, one at a time. The manager sends assignments, and the agent sends the statuses of its tasks.
import type { Client } from "@grpc/grpc-js";
import { createOutbox, type Outbox } from "#base/flow-control/outbox.ts";
import { createDescriptions, type Descriptions } from "#node-agent/cluster/session/descriptions.ts";
import { createGathering } from "#node-agent/cluster/session/gathering.ts";
import { createHeartbeat } from "#node-agent/cluster/session/heartbeat.ts";
import type { ManagerChoice } from "#node-agent/cluster/session/manager-choice.ts";
import type { SessionOptions } from "#node-agent/cluster/session/options.ts";
import { createStatusQueue } from "#node-agent/cluster/session/status-queue.ts";
import type { WitnessStream } from "#node-agent/cluster/session/witness.ts";
import {
  type AgentMessage,
  DispatcherDefinition,
  type ManagerMessage,
  type SessionAccepted,
  type TaskStatusUpdate,
} from "#proto/gen/dispatcher.ts";
import type { NodeDescription } from "#proto/gen/types.ts";
import { createClient } from "#proto/rpc/client.ts";

export type LeaderLink = {
  /** Opens a stream to the manager at `address`. Resolves when the manager ends it, and rejects if it fails. */
  run(address: string): Promise<void>;
  /** Address of the manager that has accepted the current stream. Undefined if there is none. */
  readonly leader: () => string | undefined;
  /** The connection to that manager, for further requests. */
  readonly channel: () => Client | undefined;
  /** Aborted when the current stream has ended. */
  readonly ended: () => AbortSignal;
  /**
   * Sends a task's status to the leader, on this stream or the next.
   * @param withinMs the status may be kept this long, to be sent with others. Default: 0
   */
  report(update: TaskStatusUpdate, withinMs?: number): void;
  /** Like `report`. Calls `onStored` when the leader has acknowledged the status. */
  confirm(update: TaskStatusUpdate, onStored: () => void): void;
  /**
   * Sends the description on the current stream. Later streams begin with a description anyway. Resolves when the
   * leader has committed it, or there is no stream any more.
   */
  describe(description: Promise<NodeDescription>): Promise<void>;
  /** Reports on this stream and all later ones that the node leaves the cluster. The leader then ends the stream. */
  leave(): void;
  stop(): void;
};

/** Watches the manager of one stream, by heartbeats and by probes of its host. Aborts `stopping` if it is lost. */
const watchManager = (
  { clock, random, logger, witness }: SessionOptions,
  outbox: Outbox<AgentMessage>,
  formerPeriodMs: number,
  { choice, address, stopping }: { choice: ManagerChoice; address: string; stopping: AbortController },
) => {
  const giveUp = (): void => {
    logger.warn("manager does not respond", { manager: address });
    stopping.abort();
  };
  let isConnected = false;
  const onSilence = (silentMs: number): void => {
    if (isConnected) choice.late(address);
    choice.silent(address, silentMs);
    giveUp();
  };
  const send = (): void => outbox.put("heartbeat", () => ({ message: { $case: "heartbeat", value: {} } }));
  const isNamed = choice.isPreferred(address);
  const heartbeat = createHeartbeat({ clock, random, formerPeriodMs, isNamed, send, onSilence });
  const stream: WitnessStream = {
    report: (value) => outbox.put("silentHosts", () => ({ message: { $case: "silentHosts", value } })),
    sendHeartbeat: send,
    onLeaderLost(isStillSilent) {
      choice.lost(address, isStillSilent);
      giveUp();
    },
  };
  return {
    period: heartbeat.period,
    /** Only a host that answers gets more time. TCP would notice the return of another one later than a new attempt. */
    connected(): void {
      isConnected = true;
      heartbeat.waitAtLeast(choice.patienceMs(address));
    },
    received({ message }: ManagerMessage): void {
      heartbeat.received();
      witness?.leaderHeard();
      if (message?.$case === "accepted") heartbeat.start(message.value.heartbeatMs);
      else if (message?.$case === "heartbeatAck") heartbeat.setPeriod(message.value.heartbeatMs);
      else if (message?.$case === "watchHosts") witness?.watch(message.value, stream);
    },
    stop(): void {
      heartbeat.stop();
      witness?.streamEnded(stream);
    },
  };
};

export const createLeaderLink = (options: SessionOptions, choice: ManagerChoice): LeaderLink => {
  const { clock, logger } = options;
  const statuses = createStatusQueue();
  /** The messages for the manager that has accepted the current stream. */
  let out: Outbox<AgentMessage> | undefined;
  let descriptions: Descriptions | undefined;
  /** A description that is newer than that of the `start` message, and waits until the stream is accepted. */
  let unsent: NodeDescription | undefined;
  let leader: string | undefined;
  let connection: Client | undefined;
  let isLeaving = false;
  let formerPeriodMs = 0;
  let ending = new AbortController();

  const sendStatuses = (): void => out?.put("statuses", statuses.next);
  const gathering = createGathering(clock, sendStatuses);
  const sendLeave = (): void => out?.put("leave", () => ({ message: { $case: "leave", value: {} } }));

  /** Returns the callback for applied assignments. Their sequence numbers are only valid within the same stream. */
  const acknowledge = (sequence: number) => {
    const stream = out;
    return () => {
      if (out === stream) stream?.put("applied", () => ({ message: { $case: "applied", value: { sequence } } }));
    };
  };

  const accept = (accepted: SessionAccepted, address: string, channel: Client, outbox: Outbox<AgentMessage>): void => {
    logger.info("session accepted", { manager: address, session: accepted.sessionId });
    leader = address;
    connection = channel;
    choice.accepted(address);
    out = outbox;
    descriptions = createDescriptions(outbox);
    if (unsent) void descriptions.send(unsent);
    options.onAccepted(accepted);
    // The manager has stored the statuses of the `start` message before it sent `accepted`.
    statuses.begun();
    sendStatuses();
    if (isLeaving) sendLeave();
  };

  const receive = ({ message }: ManagerMessage, channel: Client): void => {
    if (message?.$case === "assignments") options.onAssignments(message.value, acknowledge(message.value.sequence));
    else if (message?.$case === "managers") options.onManagers(message.value);
    else if (message?.$case === "stream") options.onStream(message.value, channel, ending.signal);
    else if (message?.$case === "descriptionAck") descriptions?.confirm(message.value.count);
    else if (message?.$case === "statusAck" && statuses.acknowledge(message.value.sequence)) sendStatuses();
  };

  const run = async (address: string): Promise<void> => {
    const stopping = new AbortController();
    ending = stopping;
    unsent = undefined;
    // This can take seconds on a busy host, which must not count as the manager's silence.
    const description = await options.description();
    const channel = options.dial(address, () => watch.connected());
    const outbox = createOutbox<AgentMessage>();
    const watch = watchManager(options, outbox, formerPeriodMs, { choice, address, stopping });
    try {
      if (options.checkManager) await options.checkManager(channel, stopping.signal);
      const formerSessionId = options.formerSessionId?.();
      const start = { description, addr: options.addr, formerSessionId, statuses: statuses.begin(options.statuses()) };
      outbox.put("start", () => ({ message: { $case: "start", value: start } }));
      for await (const message of createClient(DispatcherDefinition, channel).session(outbox, stopping)) {
        // Ignore messages that arrive after the session was stopped.
        if (stopping.signal.aborted) break;
        watch.received(message);
        if (message.message?.$case === "accepted") accept(message.message.value, address, channel, outbox);
        else receive(message, channel);
      }
    } finally {
      watch.stop();
      formerPeriodMs = watch.period();
      outbox.end();
      out = undefined;
      descriptions?.confirm(Number.POSITIVE_INFINITY);
      leader = undefined;
      connection = undefined;
      stopping.abort();
      channel.close();
    }
  };

  return {
    run,
    leader: () => leader,
    channel: () => connection,
    ended: () => ending.signal,
    report(update, withinMs = 0) {
      statuses.add(update);
      gathering.within(withinMs);
    },
    confirm(update, onStored) {
      statuses.add(update, onStored);
      gathering.within(0);
    },
    async describe(description) {
      const value = await description.catch((error) => logger.warn("failed to describe the node", { error }));
      if (value && out) await descriptions?.send(value);
      else if (value) unsent = value;
    },
    leave() {
      isLeaving = true;
      sendLeave();
    },
    stop() {
      gathering.cancel();
      ending.abort();
      out?.end();
    },
  };
};
