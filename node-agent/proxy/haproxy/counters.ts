// Adds up HAProxy's counters for each service.
import { backendsOf, isPassedThrough, poolOf, REJECTIONS } from "./config.ts";
import type { Pool } from "./desired.ts";
import type { Ask } from "./runtime-api.ts";
import type { ServiceCounters } from "./types.ts";

const CLASSES = ["1xx", "2xx", "3xx", "4xx", "5xx"];
const COLUMNS = ["stot", ...CLASSES.map((name) => `hrsp_${name}`), "scur"];
const ALL = "-1";

/** Numbers of answers. Of "4xx", only `REJECTIONS` count. `open` requests have not ended, such as WebSockets. */
export type Answers = Readonly<Record<"all" | "4xx" | "5xx" | "open", number>>;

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

  async #read(selection: string): Promise<[string, number[]][]> {
    const [heading = "", ...lines] = (await this.#ask(`show stat ${selection} 2 -1`)).split("\n");
    const indexes = COLUMNS.map((name) => heading.split(",").indexOf(name));
    // Thousands of lines have 200 columns each, of which only some early ones are needed.
    const rows = lines.map((line) => line.split(",", Math.max(...indexes) + 1));
    return rows.map((row) => [row[0]!, indexes.map((index) => Number(row[index]))]);
  }
}
