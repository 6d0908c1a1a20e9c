// Publishes the events of the cluster while this manager leads and the cluster has an event bus.
import type { Clock } from "#base/clock.ts";
import type { Logger } from "#base/log.ts";
import { createSupervisor, type Supervised } from "#base/supervisor.ts";
import type { StateBatch } from "#control-plane/state/types.ts";
import type { LeaderComponent } from "#control-plane/store/leadership.ts";
import type { ReplicatedState } from "#control-plane/store/replicated-state.ts";
import type { EventBusStatus } from "#proto/gen/quorum.ts";
import type { BusCluster } from "./cloud-event.ts";
import { type BusConnection, publishEvents } from "./publish-events.ts";
import { publishSamples, type SampleSource } from "./samples.ts";
import { type BusSettings, busSettings } from "./settings.ts";

export type FollowEventBus = LeaderComponent & {
  /** Undefined if this manager does not lead, or the cluster has no event bus. */
  status(): EventBusStatus | undefined;
};

type Connect = (settings: BusSettings, cluster: BusCluster) => Promise<BusConnection>;

/** Loads the client when it is needed, because most clusters have no event bus. */
const connectToNats: Connect = async (...args) => (await import("./nats.ts")).connectNats(...args);

export const followEventBus = (
  { state, events: log }: Pick<ReplicatedState, "state" | "events">,
  sources: readonly SampleSource[],
  clock: Clock,
  logger: Logger,
  connect = connectToNats,
): FollowEventBus => {
  const supervisor = createSupervisor({ clock, logger, onChange: () => {} });
  let publisher: Supervised | undefined;
  let status: Omit<EventBusStatus, "failingSince"> | undefined;
  let failingSince = 0;
  let connection: BusConnection | undefined;
  /** The settings for which the publisher was started, as JSON. */
  let applied: string | undefined;
  let unwatch = (): void => {};

  /** Returns the status, and notes the time at which an error is first seen. */
  const checkStatus = (): EventBusStatus | undefined => {
    const error = (status?.connected ? connection?.refusal() : status?.error) ?? "";
    failingSince = error === "" ? 0 : failingSince || clock.now();
    return status && { ...status, error, failingSince };
  };

  const publish = async (signal: AbortSignal): Promise<void> => {
    const own = { connected: false, error: status?.error ?? "", waiting: status?.waiting ?? 0 };
    status = own;
    try {
      const { id, spec } = state.cluster()!;
      const cluster = { id, name: spec!.name };
      const bus = await connect(busSettings(state)!, cluster);
      if (!signal.aborted) connection = bus;
      try {
        const onWaiting = (waiting: number): void => {
          if (!own.connected) failingSince = 0;
          Object.assign(own, { connected: true, error: "", waiting });
        };
        const ended = new AbortController();
        const { offer, maxBytes } = bus;
        const sampling = { cluster, clock, logger, signal: AbortSignal.any([signal, ended.signal]), offer, maxBytes };
        const samples = publishSamples(sources, sampling);
        await publishEvents(bus, { cluster, log, signal, onWaiting }).finally(() => ended.abort());
        await samples;
      } finally {
        await bus.close();
      }
    } catch (error) {
      Object.assign(own, { connected: false, error: (error as Error).message });
      checkStatus();
      throw error;
    }
  };

  const stopPublisher = (): void => {
    void publisher?.stop();
    publisher = undefined;
    status = undefined;
    failingSince = 0;
    applied = undefined;
  };

  /** The settings name a secret and a config, which can change too. */
  const applySettings = (): void => {
    const { eventBus } = state.cluster()?.spec ?? {};
    const files = [
      state.fileByName("secret", eventBus?.credentials ?? "")?.id,
      state.fileByName("config", eventBus?.ca ?? "")?.id,
    ];
    const next = JSON.stringify([eventBus, files]);
    if (next === applied) return;
    stopPublisher();
    applied = next;
    if (eventBus !== undefined && eventBus.servers.length > 0) publisher = supervisor.keep("event bus", publish);
  };

  const onBatch = ({ events, restored }: StateBatch): void => {
    if (restored || events.some(({ table }) => table === "cluster" || table === "file")) applySettings();
  };

  return {
    start() {
      unwatch = state.watch(onBatch);
      applySettings();
    },
    stop() {
      unwatch();
      stopPublisher();
    },
    status: checkStatus,
  };
};
