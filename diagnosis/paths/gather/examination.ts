// Sends the probes of all paths under one deadline. A node that hangs delays only its own probes, and only once.
import { setMaxListeners } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { createFairLimiter } from "#base/flow-control/fair-limiter.ts";
import { realClock } from "#base/node/system.ts";
import type { Control } from "#client/connection.ts";
import { BATCH } from "#diagnosis/paths/gather/send-probes.ts";
import type { ClusterView } from "#diagnosis/paths/model/cluster-view.ts";
import { isAddress } from "#net/model/cidr.ts";
import { Probe, ProbeResult } from "#proto/gen/control.ts";

export type Examination = {
  readonly control: Control;
  /** Aborts at the deadline. */
  readonly signal: AbortSignal;
  /** How long a node may take beyond the time of its probes. */
  readonly patienceMs: number;
  /** Returns the results in the same order. One that is overdue has the outcome `failed`. Rejects if the managers do. */
  send(probes: readonly Partial<Probe>[]): Promise<ProbeResult[]>;
  ask(probe: Partial<Probe>): Promise<ProbeResult>;
  /** Whether the node has let a probe expire, and has said nothing since it was sent. */
  isMute(nodeId: string): boolean;
  /** Whether the node is waited for until the deadline. */
  isAwaited(nodeId: string): boolean;
  /** The same examination, which awaits this node and all that have answered once: these are slow, and don't hang. */
  awaiting(nodeId: string): Examination;
  remainingMs(): number;
  /** Runs a trace when its turn has come. */
  inTurn<T>(trace: () => Promise<T>): Promise<T>;
  close(): void;
};

const DEFAULT_TIMEOUT_MS = 2_000;
/** A node serves eight traces at a time, and others may trace too. */
const MOST_TRACES = 4;

const RETRY_MS = 400;
/** So many retries give a node the time to find a new leader. */
export const RECONNECTIONS = 20;

const failed = (error: string): ProbeResult => ProbeResult.fromPartial({ outcome: "failed", error });
const MUTE = failed("the agent of its node does not answer");
const OUT_OF_TIME = failed("the time for the examination is over");

/** The refusal or silence of a network policy says nothing about the path behind it. */
const asEvidence = (result: ProbeResult): ProbeResult => {
  const { denied, addresses, program } = result;
  const wasSent = addresses.length > 0 && program === undefined;
  return denied && wasSent ? ProbeResult.fromPartial({ outcome: "blocked", denied, addresses }) : result;
};

/** The look-up of a name has a timeout of its own. */
const durationOf = ({ timeoutMs, target, series }: Probe): number =>
  (timeoutMs || DEFAULT_TIMEOUT_MS) * (target === "" || isAddress(target) ? 1 : 2) +
  (series ? series.count * series.intervalMs : 0);

type Pending = PromiseWithResolvers<ProbeResult> & {
  readonly probe: Probe;
  readonly nodeId: string;
  readonly overdue: PromiseWithResolvers<void>;
};

/** Repeats an attempt that a node has failed, while there is time. Keeps the earlier result if the deadline cuts one short. */
export const retrying = async <T>(
  exam: Examination,
  mostRetries: number,
  attempt: () => Promise<T>,
  hasFailed: (result: T) => boolean,
): Promise<T> => {
  let result = await attempt();
  for (let i = 0; i < mostRetries && hasFailed(result) && exam.remainingMs() > 2 * RETRY_MS; i++) {
    await sleep(RETRY_MS);
    const next = await attempt();
    if (!exam.signal.aborted || !hasFailed(next)) result = next;
  }
  return result;
};

export const startExamination = (
  control: Control,
  { tasks }: ClusterView,
  deadlineMs: number,
  outer?: AbortSignal,
): Examination => {
  const closing = new AbortController();
  const deadline = setTimeout(() => closing.abort(), deadlineMs);
  const endsAt = performance.now() + deadlineMs;
  const signal = AbortSignal.any([closing.signal, ...(outer ? [outer] : [])]);
  setMaxListeners(0, signal);
  const patienceMs = deadlineMs / 5;
  const nodeOfTask = new Map(tasks.map(({ id, nodeId }) => [id, nodeId]));
  const heardAt = new Map<string, number>();
  const mute = new Set<string>();
  const traces = createFairLimiter(MOST_TRACES, realClock, deadlineMs);
  /** The probes of this turn of the event loop, which share a request. Equal ones are sent once. */
  const queued = new Map<string, Pending>();

  const sendBatch = async (batch: readonly Pending[]): Promise<void> => {
    const sentAt = performance.now();
    const timers = batch.map(({ probe, nodeId, overdue }) =>
      setTimeout(() => {
        if ((heardAt.get(nodeId) ?? 0) < sentAt) mute.add(nodeId);
        for (const other of batch) if (mute.has(other.nodeId)) other.overdue.resolve();
        overdue.resolve();
      }, durationOf(probe) + patienceMs),
    );
    try {
      for await (const result of control.probe({ probes: batch.map(({ probe }) => probe), hold: false }, { signal })) {
        const { nodeId, resolve } = batch[result.index]!;
        clearTimeout(timers[result.index]);
        resolve(asEvidence(result));
        // The managers answer for a node that they can't reach.
        if (result.outcome === "failed") continue;
        heardAt.set(nodeId, performance.now());
        mute.delete(nodeId);
      }
    } catch (error) {
      if (!signal.aborted) for (const { reject } of batch) reject(error);
    }
    for (const timer of timers) clearTimeout(timer);
    for (const { nodeId, resolve } of batch) resolve(mute.has(nodeId) ? MUTE : OUT_OF_TIME);
  };

  const flush = (): void => {
    const all = [...queued.values()];
    queued.clear();
    for (let at = 0; at < all.length; at += BATCH) void sendBatch(all.slice(at, at + BATCH));
  };

  const ask = async (partial: Partial<Probe>, isAwaited: Examination["isAwaited"]): Promise<ProbeResult> => {
    const probe = Probe.fromPartial(partial);
    const nodeId = nodeOfTask.get(probe.taskId) ?? probe.nodeId;
    if (mute.has(nodeId) && !isAwaited(nodeId)) return MUTE;
    if (signal.aborted) return OUT_OF_TIME;
    if (queued.size === 0) setImmediate(flush);
    const key = JSON.stringify(probe);
    if (!queued.has(key))
      queued.set(key, { ...Promise.withResolvers<ProbeResult>(), probe, nodeId, overdue: Promise.withResolvers() });
    const { promise, overdue } = queued.get(key)!;
    return Promise.race([promise, overdue.promise.then(() => (isAwaited(nodeId) ? promise : MUTE))]);
  };

  const view = (isAwaited: Examination["isAwaited"]): Examination => ({
    control,
    signal,
    patienceMs,
    ask: (probe) => ask(probe, isAwaited),
    send: (probes) => Promise.all(probes.map((probe) => ask(probe, isAwaited))),
    isMute: (nodeId) => mute.has(nodeId) && !isAwaited(nodeId),
    isAwaited,
    awaiting: (needed) => view((nodeId) => nodeId === needed || heardAt.has(nodeId)),
    remainingMs: () => (signal.aborted ? 0 : Math.max(Math.ceil(endsAt - performance.now()), 0)),
    inTurn: (trace) => traces.run("", trace),
    close() {
      clearTimeout(deadline);
      closing.abort();
    },
  });
  return view(() => false);
};
