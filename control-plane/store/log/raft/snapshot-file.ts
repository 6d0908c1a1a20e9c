// Snapshot files: `<index>-<term>.snap`. A snapshot is written to a `.tmp` file, synced and renamed. The newest two are
// kept.
//
// Format: "TSWSNAP2", then pieces of u32 length, u32 crc, data.
//   first piece    id and salt of the data key; the following pieces are encrypted with it
//   second piece   header (cluster, meta, peers)
//   then           the chunks of the state, none of them empty
//   last piece     empty
//
// The checksums cover the encrypted data, so damage is detected without a key. Only the key protects against forgery.
// Unencrypted files of older versions (snapshot-stream.ts) can be read.
import path from "node:path";
import { crc32 } from "node:zlib";
import { newerVersionError, TswarmError } from "#base/errors.ts";
import { PieceReader } from "#base/piece-reader.ts";
import { ByteReader, ByteWriter } from "#control-plane/store/log/raft/byte-codec.ts";
import { type Disk, isDiskFull } from "#control-plane/store/log/raft/disk.ts";
import { type DataKeys, type KeyUse, Opener, Sealer } from "#control-plane/store/log/raft/keys.ts";
import {
  damaged,
  decodeHeader,
  decodeStream,
  encodeHeader,
  encodeStream,
  lengthAndCrc,
  type OpenSnapshot,
  readChecked,
  type SnapshotHeader,
  STREAM_MAGIC,
} from "#control-plane/store/log/raft/snapshot-stream.ts";
import { readKeyUse, writeKeyUse } from "#control-plane/store/log/raft/wal-record.ts";
import type { SnapshotMeta } from "#control-plane/store/log/raft-algorithm/types.ts";

const MAGIC = Buffer.from("TSWSNAP2");
const PURPOSE = "snapshot";
const BOUND = MAGIC;
const READ_BYTES = 1 << 18;
const OWN = "own.tmp";
/** Bytes between two syncs of a file: a single sync at the end would delay those of the log for a long time. */
const SYNC_BYTES = 4 << 20;

export const snapshotName = (meta: SnapshotMeta): string =>
  `${meta.index.toString(16).padStart(16, "0")}-${meta.term.toString(16).padStart(8, "0")}.snap`;

const nextTurn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

/** Writes and syncs a new, encrypted snapshot file. Each chunk is written in its own turn of the event loop. */
export const writeSealed = async (
  disk: Disk,
  name: string,
  header: SnapshotHeader,
  chunks: Iterable<Uint8Array> | AsyncIterable<Uint8Array>,
  keys: DataKeys,
): Promise<void> => {
  const file = disk.open(name, "create");
  try {
    const { id, key } = keys.current();
    const salt = keys.salt();
    const sealer = new Sealer(key, salt, PURPOSE);
    let at = 0;
    let synced = 0;
    const put = (bytes: Uint8Array) => {
      file.write(bytes, at);
      at += bytes.length;
    };
    const seal = (bytes: Uint8Array) => {
      const [sealed, tag] = sealer.seal(bytes, BOUND);
      put(lengthAndCrc(sealed.length + tag.length, crc32(tag, crc32(sealed))));
      put(sealed);
      put(tag);
    };
    const writer = new ByteWriter();
    writeKeyUse(writer, { id, salt });
    const use = writer.done();
    put(Buffer.concat([MAGIC, lengthAndCrc(use.length, crc32(use)), use]));
    seal(encodeHeader(header));
    for await (const chunk of chunks) {
      if (chunk.length === 0) continue;
      seal(chunk);
      if (at - synced >= SYNC_BYTES) {
        await file.sync();
        synced = at;
      }
      await nextTurn();
    }
    seal(new Uint8Array(0));
    await file.sync();
  } finally {
    file.close();
  }
};

/** Writes a snapshot of this member's state and returns the path of the finished file. */
export const writeSnapshot = async (
  disk: Disk,
  dir: string,
  header: SnapshotHeader,
  chunks: Iterable<Uint8Array>,
  keys: DataKeys,
): Promise<string> => {
  const tmp = path.join(dir, OWN);
  try {
    await writeSealed(disk, tmp, header, chunks, keys);
  } catch (error) {
    if (isDiskFull(error) && disk.list(dir).includes(OWN)) disk.remove(tmp);
    throw error;
  }
  return adoptSnapshot(disk, dir, tmp, header.meta);
};

/** Gives a complete, synced file its final name, and returns its path. */
export const adoptSnapshot = (disk: Disk, dir: string, tmp: string, meta: SnapshotMeta): string => {
  const name = path.join(dir, snapshotName(meta));
  disk.rename(tmp, name);
  disk.syncDirectory(dir);
  return name;
};

const readKeyPiece = async (file: string, reader: PieceReader): Promise<KeyUse> => {
  const { data } = await readChecked(file, reader);
  if (data.length === 0) throw damaged(file, "the id of its key is missing");
  return readKeyUse(new ByteReader(data));
};

const decodeSealed = async (file: string, reader: PieceReader, keys: DataKeys): Promise<OpenSnapshot> => {
  const { id, salt } = await readKeyPiece(file, reader);
  const key = keys.get(id);
  if (key === undefined)
    throw new TswarmError("internal", `snapshot ${file} needs data key ${id}, which is not in this member's key file`);
  const opener = new Opener(key, salt, PURPOSE);
  /** Returns the next decrypted piece; undefined at the end. */
  const next = async (): Promise<Buffer | undefined> => {
    const { data } = await readChecked(file, reader);
    try {
      const plain = opener.open(data, BOUND);
      return plain.length === 0 ? undefined : plain;
    } catch {
      throw damaged(file, "a piece was changed, moved or encrypted with another key");
    }
  };
  const header = await next();
  if (header === undefined) throw damaged(file, "it has no header");
  const chunks = async function* () {
    for (let chunk = await next(); chunk !== undefined; chunk = await next()) yield chunk;
    if ((await reader.read(1)) !== undefined) throw damaged(file, "there is data after its end");
  };
  return { header: decodeHeader(header), chunks: chunks() };
};

const open = async (file: string, reader: PieceReader, keys: DataKeys): Promise<OpenSnapshot> => {
  const magic = await reader.read(MAGIC.length);
  if (magic?.equals(MAGIC)) return decodeSealed(file, reader, keys);
  if (magic?.equals(STREAM_MAGIC)) return decodeStream(file, reader);
  const newer = /^TSWSNAP([3-9])$/.exec(magic?.toString("latin1") ?? "");
  if (newer !== null) throw newerVersionError(`snapshot ${file}`, Number(newer[1]), 2);
  throw damaged(file, "it does not begin with a snapshot header");
};

async function* readAs(
  disk: Disk,
  file: string,
  keys: DataKeys,
  form: (snapshot: OpenSnapshot) => AsyncGenerator<Buffer, void>,
): AsyncGenerator<Buffer, void> {
  const reader = new PieceReader(disk.readPieces(file, READ_BYTES));
  try {
    yield* form(await open(file, reader, keys));
  } finally {
    await reader.close();
  }
}

/**
 * Yields the chunks of the state, each with its checksum verified. Throws `internal` on damage, possibly only at the
 * end.
 */
export const readSnapshot = (disk: Disk, file: string, keys: DataKeys): AsyncGenerator<Buffer, void> =>
  readAs(disk, file, keys, ({ chunks }) => chunks);

/** Yields the file in the unencrypted form that is sent to other members, in pieces of at most `size` bytes. */
export async function* streamSnapshot(
  disk: Disk,
  file: string,
  keys: DataKeys,
  size: number,
): AsyncGenerator<Buffer, void> {
  for await (const piece of readAs(disk, file, keys, encodeStream))
    for (let at = 0; at < piece.length; at += size) yield piece.subarray(at, at + size);
}

/** Reads and verifies the whole file, and returns its header. */
export const checkSnapshot = async (disk: Disk, file: string, keys: DataKeys): Promise<SnapshotHeader> => {
  const reader = new PieceReader(disk.readPieces(file, READ_BYTES));
  try {
    const { header, chunks } = await open(file, reader, keys);
    for await (const _ of chunks);
    return header;
  } finally {
    await reader.close();
  }
};

/** The id of the data key that a file is encrypted with; undefined when it is not an encrypted snapshot. */
export const snapshotKeyId = async (disk: Disk, file: string): Promise<number | undefined> => {
  const reader = new PieceReader(disk.readPieces(file, READ_BYTES));
  try {
    const magic = await reader.read(MAGIC.length);
    return magic?.equals(MAGIC) ? (await readKeyPiece(file, reader)).id : undefined;
  } finally {
    await reader.close();
  }
};

/** Paths of the snapshot files, newest first. */
export const listSnapshots = (disk: Disk, dir: string): string[] =>
  disk
    .list(dir)
    .filter((n) => /^[0-9a-f]{16}-[0-9a-f]{8}\.snap$/.test(n))
    .reverse()
    .map((n) => path.join(dir, n));

/** Keeps the newest two: the one in use, and an older one in case the newest turns out to be damaged. */
export const removeOldSnapshots = (disk: Disk, dir: string): void => {
  for (const file of listSnapshots(disk, dir).slice(2)) disk.remove(file);
};
