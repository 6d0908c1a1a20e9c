// Plays the managers from a recording, with their delays, so that the whole engine of `tsctl net why` runs without a cluster.

import { setTimeout as sleep } from "node:timers/promises";
import { TswarmError } from "#base/errors.ts";
import { createQueue } from "#base/queue.ts";
import type { Control } from "#client/connection.ts";
import { explainTarget } from "#diagnosis/paths/explain.ts";
import type { Diagnosis } from "#diagnosis/paths/model/diagnosis.ts";
import { ControlDefinition, type Probe, ProbeResult } from "#proto/gen/control.ts";
import { type Call, methodOf, type Recording, type Reply } from "#test-cluster/faults/planted/replay/recording.ts";
import { inVirtualTime } from "#test-cluster/faults/planted/replay/virtual-timers.ts";

/** What `tsctl net why FROM TO` does. `path` has both arguments. */
export const askWhy = async (control: Control, path: string): Promise<Diagnosis> => {
  const [from = "", to = ""] = path.split(" ");
  return (await explainTarget(control, from, to, { thorough: true }))[0]!.diagnosis;
};

/** These fields depend on the time of the call. */
const UNSTABLE: Readonly<Record<string, (request: { until?: number }) => object>> = {
  trace: () => ({ timeoutMs: 0 }),
  logs: ({ until }) => ({ since: 0, tail: 0, until: until && 1 }),
};

const keyOf = (method: string, request: object): string =>
  `${method} ${JSON.stringify(methodOf(method).requestType.fromPartial({ ...request, ...UNSTABLE[method]?.(request) }))}`;

const NOT_RECORDED = { code: "unsupported", message: "the recording lacks this call" } as const;

/** The result of a probe that the recording lacks. */
export type Otherwise = (probe: Probe) => object | undefined;

/** `missing` gets the calls that the recording lacks. By default they fail. */
const playback = ({ calls }: Recording, missing: string[], otherwise?: Otherwise): Control => {
  const byKey = Map.groupBy(calls, ({ method, request }) => keyOf(method, request));
  /** Equal calls get their answers in order. The last answer is repeated. */
  const next = (method: string, request: object): Pick<Call, "replies" | "end"> => {
    const key = keyOf(method, request);
    const same = byKey.get(key);
    if (same !== undefined) return same.length > 1 ? same.shift()! : same[0]!;
    missing.push(key);
    if (method !== "probe") return { replies: [], end: { afterMs: 0, error: NOT_RECORDED } };
    const result = otherwise?.(request as Probe) ?? { outcome: "failed", error: NOT_RECORDED.message };
    return { replies: [{ afterMs: 0, message: ProbeResult.fromPartial(result) }] };
  };
  const openStream = (signal: AbortSignal | undefined) => {
    const queue = createQueue<object>();
    let error: Error | undefined;
    const close = (reason?: Error): void => {
      error ??= reason;
      queue.end();
    };
    const cancel = (): void => close(new TswarmError("unavailable", "the call was cancelled"));
    signal?.addEventListener("abort", cancel);
    if (signal?.aborted) cancel();
    return {
      play(replies: readonly Reply[], end?: Call["end"]): void {
        for (const { afterMs, message } of replies) setTimeout(() => queue.push(message), afterMs);
        const failure = end?.error && new TswarmError(end.error.code, end.error.message);
        if (end) setTimeout(() => close(failure), end.afterMs);
      },
      async *[Symbol.asyncIterator]() {
        yield* queue;
        if (error) throw error;
      },
    };
  };
  const special: Record<string, unknown> = {
    probe(...[{ probes }, options]: Parameters<Control["probe"]>) {
      const stream = openStream(options?.signal);
      const replies = probes.flatMap((probe, index) =>
        next("probe", probe).replies.map((reply) => ({ ...reply, message: { ...reply.message, index } })),
      );
      const afterMs = Math.max(...replies.map((reply) => reply.afterMs));
      stream.play(replies, replies.length === probes.length ? { afterMs } : undefined);
      return stream;
    },
    trace(...[inputs, options]: Parameters<Control["trace"]>) {
      const stream = openStream(options?.signal);
      const answer = async (): Promise<void> => {
        let call: ReturnType<typeof next> = { replies: [] };
        for await (const { input } of inputs) {
          if (input?.$case === "start") call = next("trace", input.value);
          const isFinish = input?.$case === "finish";
          const isLast = isFinish === call.replies.some(({ isAfterFinish }) => isAfterFinish);
          const replies = call.replies.filter(({ isAfterFinish = false }) => isAfterFinish === isFinish);
          stream.play(replies, isLast ? call.end : undefined);
        }
      };
      void answer();
      return stream;
    },
  };
  const plain = (method: string) => (request: object, options?: { signal?: AbortSignal }) => {
    const { replies, end } = next(method, request);
    if (!methodOf(method).responseStream)
      return replies[0]
        ? sleep(replies[0].afterMs, replies[0].message)
        : Promise.reject(new TswarmError(NOT_RECORDED.code, NOT_RECORDED.message));
    const stream = openStream(options?.signal);
    stream.play(replies, end);
    return stream;
  };
  return Object.fromEntries(
    Object.keys(ControlDefinition.methods).map((name) => [name, special[name] ?? plain(name)]),
  ) as Control;
};

export type Replayed = { readonly diagnosis: Diagnosis; readonly tookMs: number; readonly missing: readonly string[] };

export const replay = (path: string, recording: Recording, otherwise?: Otherwise): Promise<Replayed> =>
  inVirtualTime(recording.startedAt, async () => {
    const missing: string[] = [];
    const diagnosis = await askWhy(playback(recording, missing, otherwise), path);
    return { diagnosis, tookMs: performance.now(), missing };
  });
