// The file operations that the log and the snapshots need. Tests implement this interface with disks that lose or
// damage unsynced data. Positions and sizes are in bytes. System errors are thrown unchanged (code ENOSPC, EIO, …).

export type DiskFile = {
  /** Writes all of `bytes` at `position`. */
  write(bytes: Uint8Array, position: number): void;
  /** Extends the file to `size` with zeros, without blocking the event loop for long. */
  fillTo(size: number): Promise<void>;
  /** Resolves when everything written so far is on disk (fdatasync). */
  sync(): Promise<void>;
  /** As `sync`, but blocks until it is done. */
  syncNow(): void;
  truncate(size: number): void;
  close(): void;
};

/** Whether there was no space or quota left. Existing data is not at risk, and the operation can be retried. */
export const isDiskFull = (error: unknown): boolean => {
  const { code } = error as { code?: unknown };
  return code === "ENOSPC" || code === "EDQUOT";
};

export type Disk = {
  makeDirectory(path: string): void;
  list(path: string): string[];
  /** Opens a file for writing. "create" creates it and fails if it exists. */
  open(path: string, mode: "create" | "existing"): DiskFile;
  read(path: string): Buffer;
  /** Reads the whole file in pieces of at most `size`. */
  readPieces(path: string, size: number): AsyncIterable<Buffer>;
  size(path: string): number;
  copy(from: string, to: string): void;
  rename(from: string, to: string): void;
  remove(path: string): void;
  /** Makes creations, renames and removals in the directory durable. */
  syncDirectory(path: string): void;
  /**
   * Locks the directory for this process and returns the unlock function. Throws `conflict` when it is locked already.
   */
  lock(directory: string): () => void;
};
