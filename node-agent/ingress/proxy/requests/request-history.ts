// Counts the requests for the replicas of one service in each of the last seconds. A canary is compared with them. Pure.
import type { ServedRequest } from "#node-agent/ingress/proxy/haproxy/types.ts";
import type { Tally } from "#proto/gen/traffic.ts";
import { addTally, isOfCanary } from "#proto/model/canary.ts";

/** The leader asks for five minutes, and may be late. */
const SECONDS = 600;

const secondAt = (ms: number): number => Math.floor(ms / 1_000);

export class RequestHistory {
  /** Three rings with the same indexes. */
  readonly #seconds = new Uint32Array(SECONDS);
  readonly #total = new Uint32Array(SECONDS);
  readonly #failed = new Uint32Array(SECONDS);

  add({ at, status, task, weight }: ServedRequest): void {
    // The proxy's own redirects and refusals say nothing about the service.
    if (task === undefined ? status < 500 : isOfCanary(task)) return;
    const second = secondAt(at);
    const index = second % SECONDS;
    if (this.#seconds[index] !== second) {
      this.#seconds[index] = second;
      this.#total[index] = 0;
      this.#failed[index] = 0;
    }
    this.#total[index]! += weight;
    if (status === 0 || status >= 500) this.#failed[index]! += weight;
  }

  /** The whole seconds of a period that ends at `end`. Both are in ms. */
  before(end: number, periodMs: number): Tally {
    const sum = { total: 0, failed: 0 };
    for (const [index, second] of this.#seconds.entries())
      if (second >= secondAt(end - periodMs) && second < secondAt(end))
        addTally(sum, { total: this.#total[index]!, failed: this.#failed[index]! });
    return sum;
  }
}
