const NOTHING: ReadonlyMap<string, never> = new Map<string, never>();

/**
 * The held addresses of a network as a set, without copying them. `overrides` has the current holders of addresses that
 * a transaction changed; an address with an empty list is free.
 */
export class AddressView implements ReadonlySetLike<string> {
  readonly #base: ReadonlyMap<string, unknown>;
  readonly #overrides: ReadonlyMap<string, readonly string[]>;

  constructor(
    base: ReadonlyMap<string, string> | undefined,
    overrides: ReadonlyMap<string, readonly string[]> | undefined = NOTHING,
  ) {
    this.#base = base ?? NOTHING;
    this.#overrides = overrides;
  }

  has(address: string): boolean {
    const holders = this.#overrides.get(address);
    return holders === undefined ? this.#base.has(address) : holders.length > 0;
  }

  /** Computed on demand. The cost depends on the number of overrides, not on the number of addresses. */
  get size(): number {
    let size = this.#base.size;
    for (const [address, holders] of this.#overrides) {
      if (this.#base.has(address)) size--;
      if (holders.length > 0) size++;
    }
    return size;
  }

  *keys(): SetIterator<string> {
    for (const address of this.#base.keys()) if (!this.#overrides.has(address)) yield address;
    for (const [address, holders] of this.#overrides) if (holders.length > 0) yield address;
  }

  [Symbol.iterator](): SetIterator<string> {
    return this.keys();
  }
}
