// The snapshots of one member: the newest, which is in use, the previous one as a fallback, and one being received.
import { TswarmError } from "#base/errors.ts";
import type { Disk } from "#control-plane/store/log/raft/disk.ts";
import type { MemberFiles } from "#control-plane/store/log/raft/member-files.ts";
import {
  adoptSnapshot,
  readSnapshot,
  removeOldSnapshots,
  streamSnapshot,
  writeSnapshot,
} from "#control-plane/store/log/raft/snapshot-file.ts";
import { IncomingSnapshot, type SnapshotId } from "#control-plane/store/log/raft/snapshot-incoming.ts";
import type { SnapshotHeader } from "#control-plane/store/log/raft/snapshot-stream.ts";
import type { SnapshotPieces } from "#control-plane/store/log/raft/transport.ts";
import type { SnapshotMeta } from "#control-plane/store/log/raft-algorithm/types.ts";

export type Received = { readonly tmp: string; readonly meta: SnapshotMeta; readonly peers: Uint8Array };
type Current = { readonly file: string; readonly meta: SnapshotMeta; readonly bytes: number };

export class Snapshots {
  current: Current | null;
  /** Index of the fallback snapshot. The log must keep the entries after it. */
  fallbackIndex = 0;
  #disk: Disk;
  #files: MemberFiles;
  #incoming: IncomingSnapshot | null = null;

  constructor(disk: Disk, files: MemberFiles) {
    this.#disk = disk;
    this.#files = files;
    if (files.snapshot === null) this.current = null;
    else this.current = this.#inUse(files.snapshot.file, files.snapshot.header.meta);
  }

  #inUse(file: string, meta: SnapshotMeta): Current {
    return { file, meta, bytes: this.#disk.size(file) };
  }

  get index(): number {
    return this.current?.meta.index ?? 0;
  }

  /** Writes a snapshot file and returns its path. `activate` makes it the one in use. */
  write(meta: SnapshotMeta, peers: Uint8Array, chunks: Iterable<Uint8Array>): Promise<string> {
    const { snapDir, clusterId, keys } = this.#files;
    return writeSnapshot(this.#disk, snapDir, { clusterId, meta, peers }, chunks, keys);
  }

  activate(file: string, meta: SnapshotMeta): void {
    this.fallbackIndex = this.index;
    this.current = this.#inUse(file, meta);
    if (this.#incoming !== null && this.#incoming.id.index <= meta.index) this.#incoming.abort();
    removeOldSnapshots(this.#disk, this.#files.snapDir);
  }

  chunks(): AsyncIterable<Uint8Array> {
    return readSnapshot(this.#disk, this.current!.file, this.#files.keys);
  }

  /** The newest snapshot in the form that is sent to other members. */
  pieces(): SnapshotPieces {
    const { file } = this.current!;
    return (offset) => withoutFirst(streamSnapshot(this.#disk, file, this.#files.keys, 256 << 10), offset);
  }

  /**
   * Starts or resumes receiving a snapshot. Only one is received at a time: a different one replaces an incomplete
   * transfer.
   */
  begin(id: SnapshotId): { offset: number; receive(pieces: AsyncIterable<Uint8Array>): Promise<Received> } {
    const present = this.#incoming;
    const continues = present?.id.from === id.from && present.id.index === id.index && present.id.term === id.term;
    if (!continues) present?.abort();
    const incoming = continues ? present : new IncomingSnapshot(this.#disk, this.#files.snapDir, id, this.#files.keys);
    this.#incoming = incoming;
    const clear = () => {
      if (this.#incoming === incoming) this.#incoming = null;
    };
    incoming.file.then(clear, clear);
    const receivePieces = incoming.connect();
    return {
      offset: incoming.offset,
      receive: async (pieces) => {
        await receivePieces(pieces);
        return this.#checked(await incoming.file);
      },
    };
  }

  #checked({ tmp, header }: { readonly tmp: string; readonly header: SnapshotHeader }): Received {
    if (header.clusterId !== this.#files.clusterId) {
      this.#disk.remove(tmp);
      throw new TswarmError("forbidden", "the snapshot belongs to another cluster");
    }
    return { tmp, meta: header.meta, peers: header.peers };
  }

  discard(received: Received): void {
    this.#disk.remove(received.tmp);
  }

  /**
   * Makes a received snapshot the one in use. The previous one can't serve as fallback: the log entries between the two
   * were never received.
   */
  adopt(received: Received): void {
    this.activate(adoptSnapshot(this.#disk, this.#files.snapDir, received.tmp, received.meta), received.meta);
  }
}

async function* withoutFirst(pieces: AsyncIterable<Uint8Array>, count: number): AsyncGenerator<Uint8Array> {
  let skip = count;
  for await (const piece of pieces) {
    if (skip < piece.length) yield piece.subarray(skip);
    skip = Math.max(0, skip - piece.length);
  }
}
