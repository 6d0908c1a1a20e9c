// The write-ahead log: the durable raft state of this member, in segment files `<sequence>-<first index>.wal`.
//
// - Group commit: records queue up while a sync is running, then all of them are written and synced together.
// - Each segment begins with the member's identity and the newest hard state, members and snapshot. So older segments
//   can be removed.
// - Records are encrypted (wal-seal.ts). Unencrypted segments of older versions are read, and a new segment follows
//   them.
// - A failed write or sync is final: the kernel may have dropped the data, so every later call fails too.
// - A full disk is not such a failure. Space is allocated by writing zeros before records are written there, so nothing
//   is lost, and records without space wait until there is some.
import path from "node:path";
import { TswarmError } from "#base/errors.ts";
import type { Logger } from "#base/log.ts";
import { groupsOf } from "#control-plane/store/log/raft/byte-codec.ts";
import { type Disk, type DiskFile, isDiskFull } from "#control-plane/store/log/raft/disk.ts";
import type { DataKeys, KeyUse } from "#control-plane/store/log/raft/keys.ts";
import { frameSize, writeFrame } from "#control-plane/store/log/raft/wal-frame.ts";
import { readWal, type WalContents } from "#control-plane/store/log/raft/wal-read.ts";
import { encodeRecord, type WalHeader, type WalRecord } from "#control-plane/store/log/raft/wal-record.ts";
import { recordSealer } from "#control-plane/store/log/raft/wal-seal.ts";
import type { Entry, HardState } from "#control-plane/store/log/raft-algorithm/types.ts";

export type WalOptions = {
  readonly dir: string;
  readonly disk: Disk;
  readonly segmentBytes: number;
  readonly logger: Logger;
  readonly keys: DataKeys;
};

export type Wal = {
  /** Queues records, in order. They are written with the next sync at the latest. */
  append(records: readonly WalRecord[]): void;
  /** Resolves when everything appended before the call is on disk. */
  sync(): Promise<void>;
  /** Removes the segments that hold no entries after `index`. */
  release(index: number): void;
  /** Ids of the data keys that are needed to read the segments. */
  keyIds(): ReadonlySet<number>;
  /** Whether the disk is full. Records that don't fit into the present segment wait. */
  readonly full: boolean;
  /** Tries again to allocate space on a full disk. */
  retryFull(): void;
  /** Syncs what is queued, then closes. */
  close(): Promise<void>;
  /** Closes without writing what is queued, as a crash would. */
  abandon(): void;
};

/** Bytes of records in one frame, unless one record is larger. */
const MAX_SEALED = 1 << 20;
/** Upper limits, for allocation: what encryption adds to a record in its own frame, and the size of a "key" record. */
const SEAL_BYTES = 48;
const KEY_BYTES = 128;

type OpenSegment = { readonly name: string; readonly keyId: number | null; maxIndex: number };

export const segmentName = (seq: number, firstIndex: number): string =>
  `${seq.toString(16).padStart(8, "0")}-${firstIndex.toString(16).padStart(16, "0")}.wal`;

/**
 * Opens the log in `dir`, or creates one for `identity`. An incomplete write at the end is cut off, and a copy of the
 * segment is kept as `<name>.torn`. Throws `internal` when synced data is damaged, and `not_found` without log and
 * identity.
 */
export const openWal = async (
  options: WalOptions,
  identity: Pick<WalHeader, "raftId" | "clusterId"> | null,
): Promise<{ wal: Wal; contents: WalContents }> => {
  const { dir, disk, logger } = options;
  disk.makeDirectory(dir);
  for (const name of disk.list(dir)) if (name.endsWith(".tmp")) disk.remove(path.join(dir, name));
  const contents = readWal(disk, dir, logger, "repair", options.keys);
  if (contents.header === null && identity === null) {
    throw new TswarmError("not_found", `there is no log in ${dir}, and no identity was given to create one`);
  }
  const wal = new SegmentedWal(
    options,
    contents.header ?? { ...identity!, seq: 0, previousEnd: 0, key: null },
    contents,
  );
  await wal.start(contents);
  return { wal, contents };
};

class SegmentedWal implements Wal {
  #options: WalOptions;
  #header: WalHeader;
  #file: DiskFile | null = null;
  #segments: OpenSegment[];
  /** Offset after the last record in the present file. */
  #end = 0;
  /** Offset up to which the present file is synced. */
  #durable = 0;
  /** Size of the present file. */
  #allocated = 0;
  #lastIndex: number;
  /** null: this process has not written to this segment yet. */
  #seal: ReturnType<typeof recordSealer> | null = null;
  // The newest written records of these kinds. Repeated at the beginning of each segment, without those in the queue: a
  // crash could lose the queued entries to which a queued commit index refers.
  #hardState: HardState | null;
  #peers: Uint8Array | null;
  #snapshot: { index: number; term: number } | null;

  #queue: Buffer[] = [];
  /** The same records before they were encoded. */
  #queuedRecords: WalRecord[] = [];
  #waiting: { resolve: () => void; reject: (error: unknown) => void }[] = [];
  #running = false;
  #failure: unknown = null;
  #closed = false;
  #spare: Promise<DiskFile> | null = null;
  #spareIsReady = false;
  /** Operations that wait for disk space: their number, and the functions that resume them. */
  #blocked = 0;
  #retries: (() => void)[] = [];

  constructor(options: WalOptions, header: WalHeader, contents: WalContents) {
    this.#options = options;
    this.#header = header;
    this.#segments = contents.segments.map(({ name, keyId, maxIndex }) => ({ name, keyId, maxIndex }));
    this.#hardState = contents.hardState;
    this.#peers = contents.peers;
    this.#snapshot = contents.snapshot;
    this.#lastIndex = contents.entries.at(-1)?.index ?? contents.snapshot?.index ?? 0;
  }

  #path(name: string): string {
    return path.join(this.#options.dir, name);
  }

  async start(contents: WalContents): Promise<void> {
    const last = contents.segments.at(-1);
    if (last === undefined) {
      const file = this.#create("first.tmp");
      await this.#allocateSegment(file);
      this.#openSegment(file, "first.tmp");
    } else {
      this.#file = this.#options.disk.open(this.#path(last.name), "existing");
      // What was read may be only in the page cache, so it is synced. The bytes after the last record must be zero.
      this.#file.truncate(last.end);
      await this.#allocateSegment(this.#file);
      this.#file.syncNow();
      this.#allocated = this.#options.segmentBytes;
      this.#end = this.#durable = last.end;
    }
    this.#prepareSpare();
  }

  async #allocateSegment(file: DiskFile): Promise<void> {
    const { dir, segmentBytes } = this.#options;
    try {
      await file.fillTo(segmentBytes);
    } catch (cause) {
      if (!isDiskFull(cause)) throw cause;
      const needed = `${Math.ceil(segmentBytes / 2 ** 20)} MiB are needed for the log in ${dir}`;
      throw new TswarmError("unavailable", `the disk is full: ${needed}`, { cause });
    }
  }

  #create(name: string): DiskFile {
    return this.#options.disk.open(this.#path(name), "create");
  }

  /**
   * Creates the next segment and fills it with zeros in the background. Syncing a preallocated file is faster, and
   * writing to it can't fail for lack of space.
   */
  #prepareSpare(): void {
    this.#spareIsReady = false;
    const fill = async () => {
      const file = this.#create("next.tmp");
      try {
        await file.fillTo(this.#options.segmentBytes);
        await file.sync();
        this.#spareIsReady = true;
        return file;
      } catch (error) {
        file.close();
        this.#options.disk.remove(this.#path("next.tmp"));
        throw error;
      }
    };
    this.#spare = this.#retryWhileFull(fill);
    this.#spare.catch((error) => this.#fail(error));
  }

  /** Repeats `work` while it fails because the disk is full. A failed `work` must leave nothing behind. */
  async #retryWhileFull<T>(work: () => Promise<T>): Promise<T> {
    for (let tries = 1; ; tries++) {
      try {
        const result = await work();
        if (tries > 1) this.#blocked--;
        return result;
      } catch (error) {
        if (!isDiskFull(error) || this.#closed) throw error;
        if (tries === 1) this.#blocked++;
        await new Promise<void>((resolve) => this.#retries.push(resolve));
        if (this.#closed) throw error;
      }
    }
  }

  get full(): boolean {
    return this.#blocked > 0;
  }

  retryFull(): void {
    for (const retry of this.#retries.splice(0)) retry();
  }

  /** Upper limit for the file's size after the queue is written. */
  get #needed(): number {
    if (this.#queue.length === 0) return this.#end;
    return this.#end + this.#queue.reduce((sum, record) => sum + frameSize(record) + SEAL_BYTES, KEY_BYTES);
  }

  async #extend(size: number): Promise<void> {
    try {
      await this.#file!.fillTo(size);
      this.#allocated = size;
    } catch (error) {
      // The next segment is already allocated, so the records go there.
      if (!isDiskFull(error) || !this.#spareIsReady) throw error;
      await this.#rotate();
    }
  }

  /**
   * Allocates space for the whole queue, also when it is larger than a segment: a write must not run out of space
   * halfway.
   */
  async #allocate(): Promise<void> {
    // More records may be queued while this waits.
    for (let size = this.#needed; size > this.#allocated; size = this.#needed) {
      await this.#retryWhileFull(() => this.#extend(size));
    }
  }

  /** Writes the first records to the `.tmp` file, syncs it and gives it its final name. */
  #openSegment(file: DiskFile, tmp: string): void {
    const { disk, dir } = this.#options;
    const seq = this.#header.seq + 1;
    const key = this.#newKeyUse();
    this.#header = { ...this.#header, seq, previousEnd: this.#end, key };
    const name = segmentName(this.#header.seq, this.#lastIndex + 1);
    const records: WalRecord[] = [];
    if (this.#peers !== null) records.push({ kind: "peers", data: this.#peers });
    if (this.#snapshot !== null) records.push({ kind: "snapshot", reset: false, ...this.#snapshot });
    if (this.#hardState !== null) records.push({ kind: "hard-state", hardState: this.#hardState });
    this.#file = file;
    this.#allocated = this.#options.segmentBytes;
    this.#end = 0;
    this.#durable = 0;
    this.#seal = recordSealer(this.#options.keys, key, seq);
    this.#write(encodeRecord({ kind: "header", header: this.#header }), records.map(encodeRecord));
    file.syncNow();
    disk.rename(this.#path(tmp), this.#path(name));
    disk.syncDirectory(dir);
    this.#durable = this.#end;
    this.#segments.push({ name, keyId: key.id, maxIndex: 0 });
  }

  append(records: readonly WalRecord[]): void {
    for (const record of records) {
      this.#queue.push(encodeRecord(record));
      this.#queuedRecords.push(record);
    }
  }

  sync(): Promise<void> {
    if (this.#failure !== null) return Promise.reject(this.#failure);
    if (this.#closed) return Promise.reject(new TswarmError("unavailable", "the log is closed"));
    return new Promise((resolve, reject) => {
      this.#waiting.push({ resolve, reject });
      if (!this.#running) void this.#run();
    });
  }

  async #run(): Promise<void> {
    this.#running = true;
    while (this.#waiting.length > 0 && this.#failure === null) {
      const waiting = this.#waiting;
      this.#waiting = [];
      try {
        if (this.#end >= this.#options.segmentBytes || this.#hasOtherKey()) await this.#rotate();
        await this.#allocate();
        this.#flushQueue();
        await this.#file!.sync();
        this.#durable = this.#end;
        for (const { resolve } of waiting) resolve();
      } catch (error) {
        this.#waiting.unshift(...waiting);
        this.#fail(error);
      }
    }
    this.#running = false;
  }

  #newKeyUse(): KeyUse {
    const { keys } = this.#options;
    return { id: keys.current().id, salt: keys.salt() };
  }

  /** Whether the segment was created with another data key, or by an older version without encryption. */
  #hasOtherKey(): boolean {
    return this.#segments.at(-1)!.keyId !== this.#options.keys.current().id;
  }

  #flushQueue(): void {
    const payloads = this.#queue;
    if (payloads.length === 0) return;
    const current = this.#segments.at(-1)!;
    for (const record of this.#queuedRecords) {
      if (record.kind === "hard-state") this.#hardState = record.hardState;
      if (record.kind === "peers") this.#peers = record.data;
      if (record.kind === "snapshot") this.#snapshot = { index: record.index, term: record.term };
      if (record.kind !== "entry") continue;
      this.#lastIndex = record.entry.index;
      current.maxIndex = Math.max(current.maxIndex, record.entry.index);
    }
    this.#queue = [];
    this.#queuedRecords = [];
    let first: Buffer | null = null;
    if (this.#seal === null) {
      const key = this.#newKeyUse();
      this.#seal = recordSealer(this.#options.keys, key, this.#header.seq);
      first = encodeRecord({ kind: "key", key });
    }
    this.#write(first, payloads);
  }

  /** Writes `plain` unencrypted, then `records` encrypted. */
  #write(plain: Buffer | null, records: readonly Buffer[]): void {
    const frames = plain === null ? [] : [plain];
    let size = plain === null ? 0 : frameSize(plain);
    // Each frame has a fixed cost for encryption, but a large one is copied more than once.
    for (const group of groupsOf(records, MAX_SEALED)) {
      const frame = this.#seal!(group, { at: this.#end + size, durable: this.#durable });
      frames.push(frame);
      size += frameSize(frame);
    }
    const batch = Buffer.alloc(size);
    let at = 0;
    for (const frame of frames) {
      writeFrame(batch, at, frame, this.#durable);
      at += frameSize(frame);
    }
    this.#file!.write(batch, this.#end);
    this.#end += size;
  }

  /** Switches to the next segment. The caller has synced all of the present one. */
  async #rotate(): Promise<void> {
    const spare = await this.#spare!;
    if (this.#closed) throw new TswarmError("unavailable", "the log is closed");
    const old = this.#file!;
    // An old segment ends with its last record, so that a truncated file is detected.
    old.truncate(this.#end);
    old.syncNow();
    old.close();
    // Queued records follow in the new segment.
    this.#openSegment(spare, "next.tmp");
    this.#prepareSpare();
  }

  #fail(error: unknown): void {
    this.#failure ??= error;
    for (const { reject } of this.#waiting.splice(0)) reject(this.#failure);
  }

  release(index: number): void {
    const { disk, dir } = this.#options;
    let removed = 0;
    while (this.#segments.length > 1 && this.#segments[0]!.maxIndex <= index) {
      disk.remove(this.#path(this.#segments.shift()!.name));
      removed++;
    }
    if (removed > 0) disk.syncDirectory(dir);
  }

  keyIds(): ReadonlySet<number> {
    return new Set(this.#segments.flatMap(({ keyId }) => keyId ?? []));
  }

  async close(): Promise<void> {
    if (this.#closed) return;
    if (this.#failure === null && !this.full) await this.sync().catch(() => {});
    this.abandon();
    await this.#spare?.catch(() => {});
  }

  abandon(): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#fail(new TswarmError("unavailable", "the log is closed"));
    this.retryFull();
    this.#queue = [];
    this.#file?.close();
    this.#spare?.then(
      (file) => file.close(),
      () => {},
    );
  }
}

export const entryRecords = (entries: readonly Entry[]): WalRecord[] =>
  entries.map((entry) => ({ kind: "entry", entry }));
