// Keeps the managers' records of one kind, such as volumes, equal to what this node has. Each session begins with a
// comparison of all of them. After that, only changes are sent.
import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import { Mutex } from "#base/flow-control/mutex.ts";
import type { Logger } from "#base/log.ts";
import { sameData } from "#base/same-data.ts";

const RETRY_MS = 2_000;
/** After an answer that won't change soon. */
const SLOW_RETRY_MS = 30_000;

/** `declined`: a leader of the previous release keeps no such records yet, and reads the node's description instead. */
export type SyncResult = "recorded" | "declined" | "failed";

export type RecordSyncOptions<T> = {
  /** For the log, such as "volumes". */
  readonly kind: string;
  /** What the node has, by key. A record is replaced when it changes. */
  readonly present: () => ReadonlyMap<string, T>;
  readonly mostPerCall: number;
  readonly isConnected: () => boolean;
  /** Asks for the keys that the managers have. Undefined if the leader declines. */
  readonly list: () => Promise<readonly string[] | undefined>;
  readonly send: (changed: T[], removed: string[]) => Promise<unknown>;
  /** Tells the leader that the comparison has ended. False if it declines. */
  readonly complete?: () => Promise<boolean>;
  /** Called with the keys that a sync has dealt with, unless it has failed. */
  readonly onSynced?: (keys: readonly string[], result: SyncResult) => void;
  readonly clock: Clock;
  readonly logger: Logger;
};

/** By key, what the managers have. A value is undefined if only its key is known. */
type Recorded<T> = Map<string, T | undefined>;

export class RecordSync<T> {
  readonly #options: RecordSyncOptions<T>;
  readonly #mutex = new Mutex();
  readonly #changed = new Set<string>();
  /** Undefined until all records are compared, and after a failure. */
  #recorded: Recorded<T> | undefined;
  #mayHaveRecords = false;
  #cancelRetry = (): void => {};

  constructor(options: RecordSyncOptions<T>) {
    this.#options = options;
  }

  /** Whether only the changes remain to be sent. */
  get isCompared(): boolean {
    return this.#recorded !== undefined;
  }

  /** Lets the next sync send this record. */
  markChanged(key: string): void {
    this.#changed.add(key);
  }

  /** Lets the next sync send each record that has changed. */
  markAllChanged(): void {
    for (const key of this.#options.present().keys()) this.#changed.add(key);
    for (const key of this.#recorded?.keys() ?? []) this.#changed.add(key);
  }

  /** Begins again in a new session. The state may be that of another cluster now, or of a backup. */
  restart(hasRecords: boolean): Promise<SyncResult> {
    void this.#mutex.run(() => {
      this.#recorded = undefined;
      this.#mayHaveRecords = hasRecords;
    });
    return this.sync();
  }

  /** Never rejects. After a failure, it tries again by itself. */
  sync(): Promise<SyncResult> {
    return this.#mutex.run(async () => {
      const { present, isConnected, onSynced } = this.#options;
      this.#cancelRetry();
      const keys = [...(this.isCompared ? this.#changed : present().keys())];
      this.#changed.clear();
      const recorded = this.#recorded;
      if (!isConnected()) {
        this.#recorded = undefined;
        return "failed";
      }
      try {
        if (recorded !== undefined) await this.#send(recorded, keys);
        const result = recorded === undefined ? await this.#compare() : "recorded";
        if (result === "declined") this.#retryAfter(SLOW_RETRY_MS);
        onSynced?.(keys, result);
        return result;
      } catch (error) {
        this.#fail(TswarmError.from(error));
        return "failed";
      }
    });
  }

  #fail(error: TswarmError): void {
    const { kind, logger } = this.#options;
    this.#recorded = undefined;
    const isExpected = error.code === "unavailable" || error.code === "not_leader";
    logger[isExpected ? "debug" : "warn"](`failed to report ${kind}, retrying`, { error });
    this.#retryAfter(error.code === "exhausted" ? SLOW_RETRY_MS : RETRY_MS);
  }

  #retryAfter(ms: number): void {
    this.#cancelRetry = this.#options.clock.after(ms, () => void this.sync());
  }

  async #compare(): Promise<SyncResult> {
    const { present, list, complete } = this.#options;
    // So an election costs such a node nothing.
    if (present().size === 0 && !this.#mayHaveRecords) return "recorded";
    const keys = await list();
    if (keys === undefined) return "declined";
    this.#mayHaveRecords = true;
    const recorded: Recorded<T> = new Map(keys.map((key) => [key, undefined]));
    await this.#send(recorded, [...new Set([...keys, ...present().keys()])]);
    // The records must not pass for complete while they are older than the description.
    await this.#send(recorded, [...this.#changed]);
    if (complete !== undefined && !(await complete())) return "declined";
    this.#recorded = recorded;
    return "recorded";
  }

  async #send(recorded: Recorded<T>, keys: readonly string[]): Promise<void> {
    const { mostPerCall, send } = this.#options;
    const present = this.#options.present();
    const gone = keys.filter((key) => !present.has(key) && recorded.has(key));
    const changed = keys.filter((key) => present.has(key) && !sameData(present.get(key), recorded.get(key)));
    // Removals come first, because the managers limit the records of a node.
    const differing = [...gone, ...changed];
    while (differing.length > 0) {
      // The node may change during a call, so the values are taken before it.
      const batch = differing.splice(0, mostPerCall).map((key) => ({ key, value: present.get(key) }));
      const values = batch.flatMap(({ value }) => (value === undefined ? [] : [value]));
      const removed = batch.flatMap(({ key, value }) => (value === undefined ? [key] : []));
      await send(values, removed);
      for (const { key, value } of batch)
        if (value === undefined) recorded.delete(key);
        else recorded.set(key, value);
    }
  }
}
