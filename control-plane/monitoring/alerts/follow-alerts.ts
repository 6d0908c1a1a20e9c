// Examines the cluster while this manager leads and there are receivers, and gives each of them the result.

import { sleepWith } from "#base/sleep.ts";
import { createSupervisor, type Supervised } from "#base/supervisor.ts";
import { activeSilences } from "#control-plane/operations/cluster/alerts.ts";
import type { StateBatch, StateEvent } from "#control-plane/state/types.ts";
import type { LeaderComponent } from "#control-plane/store/leadership.ts";
import type { ReplicatedState } from "#control-plane/store/replicated-state.ts";
import { ReceiverStatus } from "#proto/gen/alert.ts";
import type { AlertReceiver } from "#proto/gen/types.ts";
import { isReady } from "#proto/model/node.ts";
import { Notifier, type NotifierOptions } from "./notifier.ts";
import type { Observe } from "./observer.ts";
import { occurrencesOf } from "./occurrences.ts";

/** Of the regular rounds, in which the nodes measure, and of heartbeats. */
export const INTERVAL_MS = 60_000;
/** The least time between two rounds. */
const REST_MS = 5_000;
/** Each round reads all tasks, so a large cluster rests longer. */
const REST_MS_PER_TASK = 3;
/** The least time between two rounds with measurements, if alerts are due. */
const MEASURING_REST_MS = 10_000;
/** The agents must first connect to a new leader. */
const FIRST_MS = 3_000;

type Options = Omit<NotifierOptions, "state"> & {
  readonly replicated: Pick<ReplicatedState, "state" | "write" | "events">;
  readonly createObserver: (signal: AbortSignal) => Observe;
};

export const followAlerts = ({ replicated, createObserver, ...options }: Options): LeaderComponent => {
  const [{ state }, { clock, logger }] = [replicated, options];
  const sleep = sleepWith(clock);
  const supervisor = createSupervisor({ clock, logger, onChange: () => {} });
  const notifiers = new Map<string, Notifier>();
  let rounds: Supervised | undefined;
  /** Is aborted by the first change of the state after a round has begun. */
  let changed = new AbortController();
  let unwatch = (): void => {};

  const notifierOf = ({ id, meta, spec, status = ReceiverStatus.create() }: AlertReceiver): Notifier => {
    // A cluster that was restored may count its log anew.
    const eventVersion = Math.min(status.eventVersion ?? meta!.version, state.index);
    return new Notifier({ ...options, state }, spec!, { ...status, eventVersion }, (next) =>
      replicated.write((tx) => {
        const receiver = tx.get("receiver", id);
        if (receiver !== undefined) tx.put("receiver", { ...receiver, status: next });
      }),
    );
  };

  const least = (field: "dueAt" | "eventVersion"): number => Math.min(...notifiers.values().map((each) => each[field]));

  /** Resolves with whether the list is complete. */
  const runRound = async (observe: Observe, measures: boolean, signal: AbortSignal): Promise<boolean> => {
    const at = clock.now();
    // Read before the symptoms, which therefore show these failures too, unless they are over.
    const occurrences = occurrencesOf(state, replicated.events.after(least("eventVersion")));
    const found = await observe(measures);
    if (signal.aborted) return false;
    const silences = activeSilences(state, clock.now()).map(({ spec }) => spec!);
    const absentNodes = new Set([...state.all("node")].flatMap((node) => (isReady(node) ? [] : node.id)));
    const isRemoved = (name: string): boolean =>
      state.serviceByName(name)?.pendingDelete ?? state.containersByName(name).length === 0;
    const observation = { ...found, at, occurrences, silences, absentNodes, isRemoved };
    for (const notifier of notifiers.values()) notifier.observe(observation);
    return found.depth === "full";
  };

  const keepExamining = async (signal: AbortSignal): Promise<void> => {
    const observe = createObserver(signal);
    let [regularAt, measuredAt] = [-Infinity, -Infinity];
    const untilMeasuring = (): number => {
      const untilDue = Math.max(least("dueAt") - clock.now(), measuredAt + MEASURING_REST_MS - clock.monotonic());
      return Math.min(regularAt - clock.monotonic(), untilDue);
    };
    await sleep(FIRST_MS, signal);
    while (!signal.aborted) {
      changed = new AbortController();
      const began = clock.monotonic();
      const [isRegular, measures] = [began >= regularAt, untilMeasuring() <= 0];
      if (isRegular) regularAt = began + INTERVAL_MS;
      if (measures) measuredAt = began;
      const isComplete = await runRound(observe, measures, signal);
      if (isComplete && isRegular) for (const notifier of notifiers.values()) notifier.pulse();
      // Timers may fire a moment early.
      const waitMs = (): number => Math.max(0, untilMeasuring() + 2);
      await sleep(Math.min(REST_MS + REST_MS_PER_TASK * state.count("task"), waitMs()), signal);
      if (!signal.aborted) await sleep(waitMs(), changed.signal);
    }
  };

  const serve = (receivers: readonly AlertReceiver[]): void => {
    for (const [id, notifier] of notifiers) {
      if (receivers.some((receiver) => receiver.id === id)) continue;
      notifier.stop();
      notifiers.delete(id);
    }
    for (const receiver of receivers) if (!notifiers.has(receiver.id)) notifiers.set(receiver.id, notifierOf(receiver));
    if (receivers.length > 0) rounds ??= supervisor.keep("alerts", keepExamining);
    else {
      void rounds?.stop();
      rounds = undefined;
    }
    changed.abort();
  };

  const notice = ({ table, action, object }: StateEvent): void => {
    if (table === "receiver" && action !== "update") serve([...state.all("receiver")]);
    if (table !== "file" || action !== "create") return;
    for (const { id, spec } of state.all("receiver"))
      if (state.fileByName("secret", spec!.urlSecret)?.id === object.id) notifiers.get(id)?.retryNow();
  };

  const onBatch = ({ events, restored }: StateBatch): void => {
    if (restored) serve([...state.all("receiver")]);
    events.forEach(notice);
    changed.abort();
  };

  return {
    start() {
      unwatch = state.watch(onBatch);
      serve([...state.all("receiver")]);
    },
    stop() {
      unwatch();
      serve([]);
    },
  };
};
