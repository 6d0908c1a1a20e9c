import type { AddressRange } from "./types.ts";

type Counter = { readonly isInside: (address: string) => boolean; count: number };

/**
 * The number of held addresses in subnets. A subnet is counted when it is first asked for, and then follows each change. Only
 * crowded ones are asked for, so the others cost nothing.
 */
export class AddressCounts {
  /** space of claims → key of the range → counter */
  readonly #counters = new Map<string, Map<string, Counter>>();

  /** @param held all held addresses of the network */
  get(space: string, range: AddressRange, held: Iterable<string>): number {
    const counters = this.#counters.get(space) ?? new Map<string, Counter>();
    const { key, isInside } = range;
    if (!counters.has(key)) {
      this.#counters.set(space, counters.set(key, { isInside, count: [...held].filter(isInside).length }));
    }
    return counters.get(key)!.count;
  }

  change(space: string, address: string, by: 1 | -1): void {
    const counters = this.#counters.get(space);
    if (counters === undefined) return;
    for (const counter of counters.values()) if (counter.isInside(address)) counter.count += by;
  }

  forget(space: string): void {
    this.#counters.delete(space);
  }
}
