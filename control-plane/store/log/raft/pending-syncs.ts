// Watches the syncs of the log that have not finished. Time is counted in ticks, so a pause of the process does not count.

/**
 * A disk lags if it takes this many times as long as those of a majority. With equal disks the factor can reach 2,
 * because an entry waits for the sync before its own.
 */
const LAG_FACTOR = 4;

type PendingSync = { readonly index: number; readonly beganAt: number; committedAt?: number };

export class PendingSyncs {
  #ticks = 0;
  /** Oldest first. */
  readonly #pending = new Set<PendingSync>();

  /** Records a sync of the entries up to `index`. Returns the function to call when it has finished. */
  begin(index: number): () => void {
    const sync = { index, beganAt: this.#ticks };
    this.#pending.add(sync);
    return () => void this.#pending.delete(sync);
  }

  /** @param commit returns the commit index */
  tick(commit: () => number): void {
    this.#ticks++;
    const [oldest] = this.#pending;
    if (oldest !== undefined && commit() >= oldest.index) oldest.committedAt ??= this.#ticks;
  }

  /** The age of the oldest sync in ticks; 0 without one. */
  get age(): number {
    const [oldest] = this.#pending;
    return oldest === undefined ? 0 : this.#ticks - oldest.beganAt;
  }

  /** Whether the other members committed the entries of the oldest sync long ago, so that their disks are much faster. */
  get isLagging(): boolean {
    const [oldest] = this.#pending;
    return oldest?.committedAt !== undefined && this.age >= LAG_FACTOR * (oldest.committedAt - oldest.beganAt);
  }
}
