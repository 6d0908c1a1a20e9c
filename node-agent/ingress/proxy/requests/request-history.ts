// Counts the requests for each replica of one service in each of the last seconds. New versions are judged by them. Pure.
import type { ServedRequest, WaitingRequests } from "#node-agent/ingress/proxy/haproxy/types.ts";
import type { EarlierRequests, NodeRouteStats, Tally } from "#proto/gen/traffic.ts";
import { addTally, isOfCanary } from "#proto/model/canary.ts";

/** The leader asks for five minutes, and may be late. */
const SECONDS = 600;

const secondAt = (ms: number): number => Math.floor(ms / 1_000);

/** Rings with the same indexes. */
type Rings = Readonly<Record<"seconds" | "total" | "failed" | "durationMs", Uint32Array>> & {
  lastSecond: number;
  allFailed: number;
};

const newRings = (): Rings => ({
  seconds: new Uint32Array(SECONDS),
  total: new Uint32Array(SECONDS),
  failed: new Uint32Array(SECONDS),
  durationMs: new Uint32Array(SECONDS),
  lastSecond: 0,
  allFailed: 0,
});

/** The requests of these tasks in periods that all end with the second `last`. */
const sumsOf = (tasks: readonly Rings[], last: number, periodsMs: readonly number[]): Tally[] => {
  const byAge = Array.from({ length: SECONDS }, (): Tally => ({ total: 0, failed: 0 }));
  for (const { seconds, total, failed } of tasks)
    for (let index = 0; index < SECONDS; index++) {
      const sum = byAge[last - seconds[index]!];
      if (sum !== undefined) addTally(sum, { total: total[index]!, failed: failed[index]! });
    }
  for (let age = 1; age < SECONDS; age++) addTally(byAge[age]!, byAge[age - 1]);
  return periodsMs.map((ms) => byAge[Math.min(Math.max(1, Math.ceil(ms / 1_000)), SECONDS) - 1]!);
};

const durationOf = ({ seconds, durationMs }: Rings, first: number, last: number): number =>
  durationMs.reduce((sum, ms, index) => (seconds[index]! >= first && seconds[index]! <= last ? sum + ms : sum), 0);

export class RequestHistory {
  /** By the id of a task, or "" for what the proxy has answered. */
  readonly #tasks = new Map<string, Rings>();
  #lastSampled = Number.NEGATIVE_INFINITY;

  add({ at, status, durationMs, task, weight }: ServedRequest): void {
    // The proxy's own redirects and refusals say nothing about the service.
    if (task === undefined ? status < 500 : isOfCanary(task)) return;
    const second = secondAt(at);
    const index = second % SECONDS;
    const id = task?.taskId ?? "";
    const rings = this.#tasks.get(id) ?? this.#addTask(id, second);
    if (rings.seconds[index] !== second) {
      rings.seconds[index] = second;
      rings.total[index] = 0;
      rings.failed[index] = 0;
      rings.durationMs[index] = 0;
    }
    rings.lastSecond = second;
    rings.total[index]! += weight;
    rings.durationMs[index] = Math.min(rings.durationMs[index]! + weight * durationMs, 2 ** 32 - 1);
    const failed = status === 0 || status >= 500 ? weight : 0;
    rings.failed[index]! += failed;
    rings.allFailed += failed;
    if (weight > 1) this.#lastSampled = second;
  }

  /** @param now in ms */
  answer(
    { ageMs, periodsMs, ofTasks }: EarlierRequests,
    now: number,
    waiting: WaitingRequests,
  ): Omit<NodeRouteStats, "routes"> {
    return {
      earlier: sumsOf([...this.#tasks.values()], secondAt(now - ageMs) - 1, periodsMs),
      ofTasks: ofTasks.map((asked) => {
        const tasks = asked.taskIds.flatMap((id) => this.#tasks.get(id) ?? []);
        const end = now - asked.ageMs;
        const isSample = asked.periodsMs.some((ms) => this.#lastSampled >= secondAt(end - ms));
        const first = secondAt(end - (asked.periodsMs.at(-1) ?? 0));
        return {
          periods: sumsOf(tasks, secondAt(end), asked.periodsMs),
          isSample,
          durationMs: tasks.reduce((sum, rings) => sum + durationOf(rings, first, secondAt(end)), 0),
          waiting: asked.taskIds.reduce((sum, id) => sum + this.#waitingAt(id, waiting), 0),
        };
      }),
    };
  }

  /** At least so many wait for a status. Streams are open too, and a request that has ended without one is among the failed. */
  #waitingAt(id: string, waiting: WaitingRequests): number {
    const { open = 0, unanswered = 0 } = waiting.get(id) ?? {};
    return Math.max(0, Math.min(open, unanswered - (this.#tasks.get(id)?.allFailed ?? 0)));
  }

  /** Also forgets the tasks whose requests are all too old. */
  #addTask(id: string, second: number): Rings {
    for (const [other, { lastSecond }] of this.#tasks) if (second - lastSecond >= SECONDS) this.#tasks.delete(other);
    const rings = newRings();
    this.#tasks.set(id, rings);
    return rings;
  }
}
