// The file format of backups. A backup contains everything that is needed to restore the cluster with one manager.
//
//   magic     "TSWBACK1", or "TSWBACK2" if it is sealed with a password
//   pieces    each is a length (u32, big-endian) and that many bytes. The first piece is the header, the others are the
//             snapshot of the state. A piece of length 0 marks the end.
//   checksum  SHA-256 of all bytes before it
//
// A backup contains the CA's key and the join tokens, so whoever can read it can become a manager of the cluster. With
// a key of the user, or the unlock key of a cluster with autolock, the backup is sealed: each piece after the header is
// encrypted. A sealed empty piece is the last one, so that missing pieces are detected.
// The state in a restic repository is sealed in the same way, with a key from the repository's password and the salt.

import { createHash } from "node:crypto";
import { decodeOrThrow, fieldError, TswarmError } from "#base/errors.ts";
import { passwordKey } from "#base/node/password-key.ts";
import { type BoxKey, boxKey, unlockBoxKey } from "#base/node/sealed-box.ts";
import { PieceReader } from "#base/piece-reader.ts";
import { Opener, Sealer } from "#control-plane/store/log/raft/keys.ts";
import { BackupHeader } from "#proto/gen/quorum.ts";

const FAMILY = "TSWBACK";
const MAGIC = Buffer.from(`${FAMILY}1`);
const PASSWORD_MAGIC = Buffer.from(`${FAMILY}2`);
const DIGEST_BYTES = 32;
const MAX_PIECE = 64 << 20;
const PURPOSE = "backup";

export type Backup = {
  readonly header: BackupHeader;
  /** The encoded header as in the file. Sealed pieces are bound to it. */
  readonly head: Uint8Array;
  /** Pieces of the state's snapshot. Encrypted until `openBackup` has decrypted them. */
  readonly chunks: readonly Uint8Array[];
  readonly sealed: boolean;
  /** Only `openWithPassword` opens it. */
  readonly needsPassword: boolean;
  readonly bytes: number;
};

const lengthOf = (length: number): Buffer => {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(length);
  return bytes;
};

/**
 * Additional data for the last sealed piece. It differs from that of the others, so that none of them can pass as the
 * last.
 */
const endOf = (head: Uint8Array): Buffer => Buffer.concat([head, Buffer.from("end")]);

/** The key that seals a backup. `salt`: 32 random bytes, which must be new for each backup. */
export type BackupLock = { readonly salt: Uint8Array } & (
  | { readonly unlockKey: string }
  | { readonly ofPassword: BoxKey }
);

const keyOfPassword = async (password: string, salt: Uint8Array): Promise<BoxKey> =>
  boxKey(await passwordKey(password, PURPOSE, salt), PURPOSE);

export const passwordLock = async (password: string, salt: Uint8Array): Promise<BackupLock> => ({
  salt,
  ofPassword: await keyOfPassword(password, salt),
});

const keyOf = (lock: BackupLock): BoxKey =>
  "ofPassword" in lock ? lock.ofPassword : unlockBoxKey(lock.unlockKey, PURPOSE);

function* sealed(
  header: BackupHeader,
  head: Uint8Array,
  chunks: Iterable<Uint8Array>,
  { key }: BoxKey,
): Generator<Buffer> {
  const sealer = new Sealer(key, header.salt, PURPOSE);
  for (const chunk of chunks) yield Buffer.concat(sealer.seal(chunk, head));
  yield Buffer.concat(sealer.seal(new Uint8Array(0), endOf(head)));
}

/** Encodes a backup file, lazily and in pieces. Sealed if `lock` is given. */
export function* encodeBackup(
  about: Omit<BackupHeader, "salt" | "key">,
  chunks: Iterable<Uint8Array>,
  lock?: BackupLock,
): Generator<Buffer> {
  const hash = createHash("sha256");
  const counted = (bytes: Buffer): Buffer => {
    hash.update(bytes);
    return bytes;
  };
  const key = lock && keyOf(lock);
  const magic = lock && "ofPassword" in lock ? PASSWORD_MAGIC : MAGIC;
  const header = { ...about, key: key?.id ?? "", salt: Buffer.from(lock?.salt ?? []) };
  const head = BackupHeader.encode(header).finish();
  yield counted(Buffer.concat([magic, lengthOf(head.length), head]));
  for (const chunk of key ? sealed(header, head, chunks, key) : chunks)
    if (chunk.length > 0) yield counted(Buffer.concat([lengthOf(chunk.length), chunk]));
  yield counted(lengthOf(0));
  yield hash.digest();
}

const damaged = (why: string): TswarmError =>
  new TswarmError("invalid", `the backup is damaged: ${why}. Use another backup.`);

/**
 * Reads and verifies a whole backup. Throws `invalid` (not a backup, truncated, damaged), `unsupported` (newer format).
 */
export const decodeBackup = async (pieces: AsyncIterable<Uint8Array>): Promise<Backup> => {
  const reader = new PieceReader(pieces);
  const hash = createHash("sha256");
  let bytes = DIGEST_BYTES;
  /** Returns a copy, because the stream may use its buffers again. */
  const readHashed = async (count: number): Promise<Buffer | undefined> => {
    const part = await reader.read(count);
    if (part === undefined) return undefined;
    hash.update(part);
    bytes += count;
    return Buffer.from(part);
  };
  try {
    const magic = await readHashed(MAGIC.length);
    if (magic === undefined || magic.subarray(0, FAMILY.length).toString() !== FAMILY)
      throw new TswarmError("invalid", "this is not a backup of a tswarm cluster");
    const needsPassword = magic.equals(PASSWORD_MAGIC);
    if (!magic.equals(MAGIC) && !needsPassword)
      throw new TswarmError(
        "unsupported",
        "the backup was created by a newer version of tswarm: use the tsctl and agent of that version",
      );
    const parts: Buffer[] = [];
    for (;;) {
      const length = (await readHashed(4))?.readUInt32BE();
      if (length === undefined) throw damaged("it is truncated");
      if (length === 0) break;
      if (length > MAX_PIECE) throw damaged("a piece has an impossible length");
      const part = await readHashed(length);
      if (part === undefined) throw damaged("it is truncated");
      parts.push(part);
    }
    const digest = await reader.read(DIGEST_BYTES);
    if (digest === undefined) throw damaged("it is truncated");
    if (!digest.equals(hash.digest())) throw damaged("its checksum is wrong");
    if ((await reader.read(1)) !== undefined) throw damaged("there is data after its end");
    const [head, ...chunks] = parts;
    if (head === undefined) throw damaged("it has no header");
    const header = decodeOrThrow("invalid", "the header of the backup", () => BackupHeader.decode(head));
    return { header, head, chunks, sealed: needsPassword || header.salt.length > 0, needsPassword, bytes };
  } finally {
    await reader.close();
  }
};

const decrypted = (backup: Backup, { key }: BoxKey): Backup => {
  const { header, head } = backup;
  const opener = new Opener(key, header.salt, PURPOSE);
  const last = backup.chunks.length - 1;
  try {
    if (last < 0) throw new Error("it lacks the last piece");
    const chunks = backup.chunks.map((chunk, i) => opener.open(chunk, i === last ? endOf(head) : head));
    return { ...backup, sealed: false, needsPassword: false, chunks: chunks.slice(0, -1) };
  } catch (cause) {
    throw new TswarmError("invalid", "the backup was modified after it was created, so it can't be trusted", { cause });
  }
};

/** Undefined if the backup was sealed with another password. Throws `invalid` if it was modified. */
export const openWithPassword = async (backup: Backup, password: string): Promise<Backup | undefined> => {
  const key = await keyOfPassword(password, backup.header.salt);
  return key.id === backup.header.key ? decrypted(backup, key) : undefined;
};

/** Throws `invalid` for the state from a repository, which no key opens. */
export const refusePasswordSeal = ({ needsPassword }: Backup): void => {
  if (!needsPassword) return;
  const remedy = "Restore it from there: tsctl cluster restore --repository URL --secret-file FILE";
  throw fieldError("invalid", "backup", "it is sealed with the password of a restic repository", remedy);
};

/**
 * Decrypts a sealed backup. Returns other backups as they are. Throws `forbidden` if it was
 * sealed with another key, `invalid` if it was modified.
 */
export const openBackup = (backup: Backup, unlockKey: string): Backup => {
  if (!backup.sealed) return backup;
  refusePasswordSeal(backup);
  const key = unlockBoxKey(unlockKey, PURPOSE);
  // Anybody could seal a backup with the empty key.
  if (unlockKey === "" || key.id !== backup.header.key)
    throw fieldError(
      "forbidden",
      "unlock key",
      "the backup was sealed with another key",
      "Give the key file of the backup, or the unlock key that the cluster had when the backup was created",
    );
  return decrypted(backup, key);
};
