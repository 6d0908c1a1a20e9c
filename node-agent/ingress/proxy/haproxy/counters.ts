// Adds up HAProxy's counters for each service.
import { addTally, isOfCanary, noSides } from "#proto/model/canary.ts";
import { backendsOf, isPassedThrough, poolOf, REJECTIONS } from "./config.ts";
import type { Pool } from "./desired.ts";
import type { Ask } from "./runtime-api.ts";
import type { CountedAttempts, ServiceCounters, WaitingRequests } from "./types.ts";

const CLASSES = ["1xx", "2xx", "3xx", "4xx", "5xx"];
const COLUMNS = ["stot", ...CLASSES.map((name) => `hrsp_${name}`), "scur"];
const ALL = "-1";

/** Numbers of answers. Of "4xx", only `REJECTIONS` count. `open` requests have not ended, such as WebSockets. */
export type Answers = Readonly<Record<"all" | "4xx" | "5xx" | "open", number>>;

/** The type in `show stat`, and the column with the name. */
const ROWS = { backends: [2, 0], servers: [4, 1] } as const;

const readColumns = async (
  ask: Ask,
  selection: string,
  kind: keyof typeof ROWS,
  columns: readonly string[],
): Promise<[string, number[]][]> => {
  const [type, nameAt] = ROWS[kind];
  const [heading = "", ...lines] = (await ask(`show stat ${selection} ${type} -1`)).split("\n");
  const indexes = columns.map((name) => heading.split(",").indexOf(name));
  // Thousands of lines have 200 columns each, of which only some early ones are needed.
  const rows = lines.map((line) => line.split(",", Math.max(...indexes) + 1));
  return rows.map((row) => [row[nameAt]!, indexes.map((index) => Number(row[index]))]);
};

export class Counters {
  readonly #ask: Ask;
  /** By backend: what it has counted for earlier services. HAProxy can't clear the counters of one backend. */
  readonly #earlier = new Map<string, number[]>();

  constructor(ask: Ask) {
    this.#ask = ask;
  }

  /** Lets a pool, or all pools, count from 0. */
  async reset(pool?: number): Promise<void> {
    for (const selection of pool === undefined ? [ALL] : backendsOf(pool))
      for (const [backend, counts] of await this.#read(selection)) this.#earlier.set(backend, counts);
  }

  async byService(pools: ReadonlyMap<number, Pool>): Promise<ServiceCounters[]> {
    const sums = new Map<string, number[]>();
    for (const [backend, counts] of await this.#read(ALL)) {
      const id = pools.get(poolOf(backend))?.serviceId;
      if (id === undefined || isPassedThrough(backend)) continue;
      const [sum, earlier] = [sums.get(id), this.#earlier.get(backend)];
      sums.set(
        id,
        counts.map((count, i) => (sum?.[i] ?? 0) + count - (earlier?.[i] ?? 0)),
      );
    }
    return [...sums].map(([serviceId, [requests = 0, ...responses]]) => ({
      serviceId,
      requests,
      responses: Object.fromEntries(CLASSES.map((name, i) => [name, responses[i]!])),
    }));
  }

  /** By backend, since the start of the process. */
  async answers(): Promise<Map<string, Answers>> {
    const entries = (await this.#ask(`show table ${REJECTIONS}`)).matchAll(/ key=(\S+) .* http_req_cnt=(\d+)/g);
    const rejected = new Map(entries.map(([, backend, count]) => [backend, Number(count)]));
    return new Map(
      (await this.#read(ALL)).map(([backend, [begun = 0, ...counts]]) => {
        const [classes, open] = [counts.slice(0, -1), counts.at(-1)!];
        // If a task closes without an answer, a client with HTTP/2 gets no status, so that it may repeat the request.
        const unanswered = Math.max(0, begun - open - classes.reduce((a, b) => a + b));
        return [
          backend,
          { all: begun - open, "4xx": rejected.get(backend) ?? 0, "5xx": classes.at(-1)! + unanswered, open },
        ];
      }),
    );
  }

  #read(selection: string): Promise<[string, number[]][]> {
    return readColumns(this.#ask, selection, "backends", COLUMNS);
  }
}

/** An interim answer counts beside the final one, so `unanswered` may be too low. */
export const readWaiting = async (ask: Ask, pools: Iterable<[number, Pool]>): Promise<WaitingRequests> => {
  const waiting = new Map<string, { open: number; unanswered: number }>();
  const columns = ["wretr", "wredis", ...COLUMNS];
  for (const [number, { servers }] of pools)
    for (const backend of backendsOf(number).filter((name) => !isPassedThrough(name)))
      for (const [name, [retried = 0, passedOn = 0, begun = 0, ...counts]] of await readColumns(
        ask,
        backend,
        "servers",
        columns,
      )) {
        const sum = waiting.getOrInsert(servers.get(name)?.task.taskId ?? "", { open: 0, unanswered: 0 });
        sum.open += counts.pop()!;
        sum.unanswered += counts.reduce((rest, count) => rest - count, begun - retried - passedOn);
      }
  return waiting;
};

/** The connection has failed, the answer has, or the request was passed on to another task. */
const UNANSWERED = ["econ", "eresp", "wredis"];

type Totals = Readonly<Record<"begun" | "answers" | "errors" | "unanswered" | "connections", number>>;

/** @param counts of "connect", `COLUMNS` and `UNANSWERED` */
const totalsOf = ([connections = 0, begun = 0, ...counts]: readonly number[], before: Totals | undefined): Totals => {
  const sum = (numbers: readonly number[]): number => numbers.reduce((a, b) => a + b);
  const [classes, [open = 0, ...failures]] = [counts.slice(0, CLASSES.length), counts.slice(CLASSES.length)];
  // HAProxy 3.0 counts a lost answer twice.
  const failed = Math.min(sum(failures), begun - sum(classes));
  // No column has the requests whose clients gave up. Open streams that have their status make the difference too small.
  const unanswered = Math.max(begun - open - sum(classes), failed, before?.unanswered ?? 0);
  return { begun, answers: sum(classes), errors: classes.at(-1)!, unanswered, connections };
};

/** Counts the attempts at single servers, so it includes the failures that clients don't see because of a retry. */
export class Attempts {
  readonly #ask: Ask;
  #previous = new Map<string, Totals>();

  constructor(ask: Ask) {
    this.#ask = ask;
  }

  /** Since the previous call. A server counts from the first call that has seen it. */
  async take(pools: Iterable<[number, Pool]>): Promise<CountedAttempts> {
    const totals = new Map<string, Totals>();
    const sides = noSides();
    let previewConnections = 0;
    const columns = ["connect", ...COLUMNS, ...UNANSWERED];
    for (const [number, { servers }] of pools) {
      for (const backend of backendsOf(number))
        for (const [name, counts] of await readColumns(this.#ask, backend, "servers", columns)) {
          const known = this.#previous.get(backend + name);
          // A new process counts from 0.
          const before = known && known.begun <= counts[1]! ? known : undefined;
          const [now, server] = [totalsOf(counts, before), servers.get(name)];
          totals.set(backend + name, now);
          if (server?.isPreview) previewConnections += Math.max(0, now.connections - (before?.connections ?? 0));
          if (server === undefined || server.isPreview || before === undefined) continue;
          const grown = (key: keyof Totals): number => Math.max(0, now[key] - before[key]);
          addTally(isOfCanary(server.task) ? sides.canary : sides.former, {
            total: grown("answers") + grown("unanswered"),
            failed: grown("errors") + grown("unanswered"),
          });
        }
    }
    this.#previous = totals;
    return { requests: sides, previewConnections };
  }
}
