// Receives a snapshot over one connection or, if that breaks, over several: the next connection resumes at the offset
// that was reached. Pieces are not buffered in memory: the next one is taken only after the previous one was written to
// the file.
import { TswarmError } from "#base/errors.ts";
import type { Disk } from "#control-plane/store/log/raft/disk.ts";
import type { DataKeys } from "#control-plane/store/log/raft/keys.ts";
import { receiveSnapshotFile } from "#control-plane/store/log/raft/snapshot-receive.ts";

/**
 * Identifies a snapshot file. The files of two members may differ for the same index, so the sender is part of the id.
 */
export type SnapshotId = { readonly from: number; readonly index: number; readonly term: number };

/** Passes the next piece to the file; null: there are no more. */
type Deliver = (piece: Uint8Array | null) => void;

export class IncomingSnapshot {
  readonly id: SnapshotId;
  /**
   * Resolves with the complete and verified file. Rejects when the data is damaged or can't be written; the file is
   * removed then.
   */
  readonly file: ReturnType<typeof receiveSnapshotFile>;
  /** Bytes received so far. */
  offset = 0;
  /** Resolves when the file needs the next piece. */
  #requested = Promise.withResolvers<Deliver>();
  /** The newest connection. Pieces of older ones are refused. */
  #connection = {};

  constructor(disk: Disk, dir: string, id: SnapshotId, keys: DataKeys) {
    this.id = id;
    this.file = receiveSnapshotFile(disk, dir, id.from, this.#pieces(), keys);
    this.file.catch(() => {});
  }

  async *#pieces(): AsyncGenerator<Uint8Array> {
    for (;;) {
      const piece = await new Promise<Uint8Array | null>((deliver) => this.#requested.resolve(deliver));
      if (piece === null) return;
      yield piece;
    }
  }

  /** Replaces the connection. The returned function receives the pieces of the new one, starting at `offset`. */
  connect(): (pieces: AsyncIterable<Uint8Array>) => Promise<void> {
    const connection = {};
    this.#connection = connection;
    return async (pieces) => {
      for await (const piece of pieces) await this.#deliver(connection, piece);
      await this.#deliver(connection, null);
    };
  }

  async #deliver(connection: object, piece: Uint8Array | null): Promise<void> {
    const deliver = await Promise.race([this.#requested.promise, this.file.then(() => null)]);
    if (deliver === null || this.#connection !== connection)
      throw new TswarmError("unavailable", "the snapshot transfer was replaced by a newer one");
    this.#requested = Promise.withResolvers();
    this.offset += piece?.length ?? 0;
    deliver(piece);
  }

  /** Cancels the transfer: the snapshot is not needed any more. */
  abort(): void {
    this.#connection = {};
    void this.#requested.promise.then((deliver) => deliver(null));
  }
}
