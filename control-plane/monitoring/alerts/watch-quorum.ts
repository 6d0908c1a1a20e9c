// Without a leader, a manager reports that by itself, to the receivers in its copy of the state. It also reports the end.

import { sleepWith } from "#base/sleep.ts";
import { createSupervisor, type Supervised } from "#base/supervisor.ts";
import { activeSilences } from "#control-plane/operations/cluster/alerts.ts";
import type { ReplicatedLog } from "#control-plane/store/log/log.ts";
import { type Symptom, symptomsOf } from "#diagnosis/findings/symptoms.ts";
import { emptyRecords } from "#diagnosis/records/changes.ts";
import { clusterOf } from "#diagnosis/records/cluster.ts";
import { clusterRecord } from "#diagnosis/records/records-of.ts";
import { ReceiverStatus } from "#proto/gen/alert.ts";
import type { QuorumStatusResponse } from "#proto/gen/quorum.ts";
import { INTERVAL_MS } from "./follow-alerts.ts";
import { Notifier, type NotifierOptions } from "./notifier.ts";
import type { StatusFile } from "./status-file.ts";

const CHECK_MS = 5_000;
/** Differs from the key of the leader's alert about the managers, because each has its own end. */
const KEY = "no leader";

type Options = NotifierOptions & {
  readonly log: Pick<ReplicatedLog, "status" | "onStatus">;
  readonly readStatus: () => Promise<QuorumStatusResponse>;
  readonly file: StatusFile;
};

/** Of the managers that reach each other, the one that has run longest speaks. So one that returns does not repeat the alert. */
const isSpeaker = ({ members, answeredBy }: QuorumStatusResponse): boolean => {
  const answering = members.filter(({ own }) => own !== undefined && own.role !== "removed");
  const [first] = answering.sort((a, b) => a.own!.startedAt - b.own!.startedAt || a.raftId - b.raftId);
  return first?.nodeId === answeredBy;
};

const symptomsIn = (status: QuorumStatusResponse, now: number): Symptom[] => {
  const records = emptyRecords();
  records.cluster.set("cluster", clusterRecord(status));
  // The others may have a quorum.
  const self = status.members.find(({ nodeId }) => nodeId === status.answeredBy)!;
  const title = (): string => `${self.name} reaches no quorum of the managers`;
  return symptomsOf(clusterOf(records, now), () => []).roots.map(({ fault, ...symptom }) => ({
    ...symptom,
    key: KEY,
    fault: fault.args.hasQuorum === false ? { ...fault, kind: { ...fault.kind, title } } : fault,
  }));
};

export const watchQuorum = ({ log, readStatus, file, ...options }: Options): Supervised => {
  const { state, clock, logger } = options;
  const sleep = sleepWith(clock);
  const notifiers = new Map<string, Notifier>();
  const hasLeader = (): boolean => log.status().leaderId !== 0;
  // The leader reports a manager that was cut off. A late message would only advise a needless recovery.
  const settings = { ...options, isOutdated: hasLeader };
  let pulsedAt = clock.monotonic();

  const followReceivers = (): void => {
    for (const [id, notifier] of notifiers) {
      if (state.get("receiver", id) !== undefined) continue;
      notifier.stop();
      notifiers.delete(id);
    }
    for (const { id, spec } of state.all("receiver")) {
      if (notifiers.has(id) || spec!.type === "heartbeat") continue;
      const store = async (status: ReceiverStatus): Promise<void> => file.write(id, status, notifiers);
      notifiers.set(id, new Notifier(settings, spec!, file.read(id) ?? ReceiverStatus.create(), store));
    }
  };

  const check = async (): Promise<void> => {
    followReceivers();
    if (notifiers.size === 0) return;
    const at = clock.now();
    const status = hasLeader() ? undefined : await readStatus();
    const isLost = status?.leaderNodeId === "";
    const observation = {
      at,
      depth: "full",
      roots: isLost && isSpeaker(status) ? symptomsIn(status, at) : [],
      lasting: new Set(isLost ? [KEY] : []),
      silences: activeSilences(state, at).map(({ spec }) => spec!),
      occurrences: [],
      absentNodes: new Set<string>(),
    } as const;
    for (const notifier of notifiers.values()) notifier.observe(observation);
    if (clock.monotonic() - pulsedAt < INTERVAL_MS) return;
    pulsedAt = clock.monotonic();
    for (const notifier of notifiers.values()) notifier.pulse();
  };

  const isQuiet = (): boolean =>
    hasLeader() &&
    state.cluster() !== undefined &&
    !notifiers.values().some(({ isBusy, dueAt }) => isBusy || dueAt < Infinity);

  const untilLeaderIsLost = (signal: AbortSignal): Promise<void> => {
    const { promise, resolve } = Promise.withResolvers<void>();
    const wake = (): void => resolve();
    const unsubscribe = log.onStatus(({ leaderId }) => leaderId === 0 && wake());
    signal.addEventListener("abort", wake);
    return promise.finally(() => {
      unsubscribe();
      signal.removeEventListener("abort", wake);
    });
  };

  return createSupervisor({ clock, logger, onChange: () => {} }).keep("quorum alerts", async (signal) => {
    for (await sleep(CHECK_MS, signal); !signal.aborted; await sleep(CHECK_MS, signal)) {
      await check();
      if (isQuiet() && !signal.aborted) await untilLeaderIsLost(signal);
    }
    for (const notifier of notifiers.values()) notifier.stop();
  });
};
