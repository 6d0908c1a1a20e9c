// The writes of one term: batches of entries, changes of the manifest, and snapshots. etcd checks the lease in each of them.
import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import type { Mutex } from "#base/flow-control/mutex.ts";
import type { Logger } from "#base/log.ts";
import type { StateMachine } from "#control-plane/store/log/log.ts";
import type { SyncTimes } from "#control-plane/store/log/raft/sync-times.ts";
import type { Waiter } from "#control-plane/store/log/raft/waiting.ts";
import { KVDefinition } from "#proto/gen/etcd.ts";
import type { EtcdClient } from "./client.ts";
import { ignoring } from "./errors.ts";
import { batchName, hasLease } from "./layout.ts";
import { type Manifest, withSnapshot } from "./manifest.ts";
import { PART_BYTES, sealRecord } from "./records.ts";
import { encodeBatch, type Replica } from "./replica.ts";
import { removeObsolete, writeChunks } from "./snapshot.ts";
import { advanceTip, type Write } from "./tip.ts";

const BATCH_BYTES = PART_BYTES / 2;
const MOST_WAITING_BYTES = 64 << 20;
/** A snapshot is due when the entries after the last one are as large as that, and at least this large. */
const MIN_LOG_BYTES = 4 << 20;

export type LeaderOptions = {
  readonly client: EtcdClient;
  readonly replica: Replica;
  /** Of all users of the replica. */
  readonly mutex: Mutex;
  readonly stateMachine: StateMachine;
  readonly syncTimes: SyncTimes;
  readonly snapshotEvery: number;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly onManifest: () => void;
  /** Called for the first write that fails. The term has no further ones. */
  readonly onFailure: (error: unknown) => void;
};

type Proposal = Waiter<number> & { readonly data: Uint8Array };

export class Leader {
  readonly term: number;
  pending = 0;
  readonly #options: LeaderOptions;
  readonly #lease: string;
  readonly #waiting: Proposal[] = [];
  readonly #flush: () => Promise<void>;
  #waitingBytes = 0;
  #isSnapshotting = false;
  #refusal: TswarmError | undefined;

  constructor(options: LeaderOptions, lease: string, term: number) {
    this.term = term;
    this.#options = options;
    this.#lease = lease;
    this.#flush = options.mutex.shared(() => this.#commitBatch());
  }

  /** Refuses all writes that have not begun. */
  refuse(reason: TswarmError): void {
    this.#refusal = reason;
  }

  propose(data: Uint8Array): Promise<number> {
    return new Promise((resolve, reject) => {
      if (this.#waitingBytes > MOST_WAITING_BYTES)
        throw new TswarmError("unavailable", "too many changes are waiting for etcd. Try again in a moment.");
      this.#waiting.push({ data, resolve, reject });
      this.#waitingBytes += data.length;
      this.pending++;
      void this.#flush();
    });
  }

  changeManifest(change: (manifest: Manifest) => Manifest): Promise<Manifest> {
    const { mutex, replica, client, onManifest } = this.#options;
    return mutex.run(async () => {
      const before = replica.view!.manifest;
      const manifest = change(before);
      if (manifest === before) return manifest;
      await this.#write({ manifest, operations: removeObsolete(client.layout, manifest) });
      onManifest();
      return manifest;
    });
  }

  /** The caller must have the turn. */
  async #write(write: Write): Promise<void> {
    if (this.#refusal) throw this.#refusal;
    const { client, replica, clock, syncTimes, onFailure } = this.#options;
    const view = replica.view!;
    const began = clock.monotonic();
    try {
      const tip = await advanceTip(client, view.tip, hasLease(client.layout.leader, this.#lease), write);
      replica.replaceView({ ...view, tip, manifest: write.manifest ?? view.manifest });
      syncTimes.add(clock.monotonic() - began);
    } catch (error) {
      if (!this.#refusal) onFailure(error);
      throw error;
    }
  }

  #takeBatch(): Proposal[] {
    let bytes = 0;
    let count = 0;
    while (count < this.#waiting.length && bytes < BATCH_BYTES) bytes += this.#waiting[count++]!.data.length;
    this.#waitingBytes -= bytes;
    return this.#waiting.splice(0, count);
  }

  /** Proposals that arrive during a transaction share the next one. */
  async #commitBatch(): Promise<void> {
    const proposals = this.#takeBatch();
    if (this.#waiting.length > 0) void this.#flush();
    const first = this.#options.replica.applied + 1;
    try {
      await this.#append(proposals.map(({ data }) => data));
      for (const [i, { resolve }] of proposals.entries()) resolve(first + i);
      this.#snapshotIfDue();
    } catch (error) {
      for (const { reject } of proposals) reject(TswarmError.from(error));
    }
    this.pending -= proposals.length;
  }

  async #append(entries: Uint8Array[]): Promise<void> {
    const { client, replica, onFailure } = this.#options;
    const { tip, manifest } = replica.view!;
    const batch = { term: this.term, entries };
    const place = { name: batchName(tip.index + 1), link: tip.link };
    const { puts, link } = sealRecord(client.layout, manifest, place, encodeBatch(batch));
    for (const put of puts.slice(0, -1)) await this.#write({ operations: [put] });
    await this.#write({ operations: puts.slice(-1), last: { index: tip.index + entries.length, link } });
    try {
      replica.apply(batch, link);
    } catch (cause) {
      const error = new TswarmError("internal", `failed to apply entry ${tip.index + 1}`, { cause });
      onFailure(error);
      throw error;
    }
  }

  #snapshotIfDue(): void {
    const { replica, snapshotEvery, logger } = this.#options;
    const { index, bytes } = replica.view!.manifest.snapshot;
    const isDue = replica.applied - index >= snapshotEvery || replica.logBytes >= Math.max(bytes, MIN_LOG_BYTES);
    if (!isDue || this.#isSnapshotting) return;
    this.#isSnapshotting = true;
    this.#snapshot()
      .catch((error) => logger.warn("failed to remove old entries from etcd", { error }))
      .finally(() => {
        this.#isSnapshotting = false;
      });
  }

  async #snapshot(): Promise<void> {
    const { client, replica, mutex, stateMachine, clock } = this.#options;
    const { tip, manifest } = replica.view!;
    const captured = { index: tip.index, link: tip.link, at: clock.now(), chunks: stateMachine.snapshot() };
    await this.#compact();
    const snapshot = await writeChunks(client.layout, manifest, captured, (operations) =>
      mutex.run(() => this.#write({ operations })),
    );
    await this.changeManifest((present) => withSnapshot(present, snapshot));
  }

  /**
   * etcd keeps deleted keys until its history is compacted, and by default nothing does that. This frees what the last snapshot
   * has deleted, and leaves the later history to readers.
   */
  async #compact(): Promise<void> {
    const { client, logger } = this.#options;
    try {
      const revision = (await client.range({ key: client.layout.manifest })).kvs[0]!.modRevision;
      await client.call(KVDefinition, "compact", { revision }).catch(ignoring("compacted"));
    } catch (error) {
      logger.warn("failed to compact etcd", { error, remedy: "start etcd with --auto-compaction-retention" });
    }
  }
}
