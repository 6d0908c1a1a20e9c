// Writes the headers of tar archives (POSIX.1-2017, pax, "ustar Interchange Format"). tar-stream changes user ids above 262,143,
// times outside of 1970 to 2038, and all that is not UTF-8.
import { encodeName } from "#base/node/file-names.ts";
import { paxRecord, XATTR } from "./pax.ts";

/** Archives consist of blocks of this many bytes. */
export const BLOCK = 512;
const NAME_BYTES = 100;

export const TYPE_FLAGS = {
  file: "0",
  link: "1",
  symlink: "2",
  "character-device": "3",
  "block-device": "4",
  directory: "5",
  fifo: "6",
};

export type EntryType = keyof typeof TYPE_FLAGS;

export type NewEntry = {
  readonly type: EntryType;
  /** See file-names.ts. */
  readonly name: string;
  readonly mode: number;
  readonly uid: number;
  readonly gid: number;
  readonly mtime: Date;
  /** Of a file. Its content and `paddingFor` must follow the header. */
  readonly size?: number;
  readonly linkname?: string;
  readonly devmajor?: number;
  readonly devminor?: number;
  /** Extended attributes. */
  readonly xattrs?: Readonly<Record<string, Uint8Array>> | undefined;
};

/** From the pool of small buffers, which is ten times as fast as `Buffer.alloc`. */
const zeros = (count: number): Buffer => Buffer.allocUnsafe(count).fill(0);

/** The zeros that complete the last block of a file. */
export const paddingFor = (size: number): Buffer => zeros((BLOCK - (size % BLOCK)) % BLOCK);

/** The blocks that end an archive. */
export const tarEnd = (): Buffer => Buffer.alloc(2 * BLOCK);

const writeOctal = (block: Buffer, offset: number, digits: number, value: number): void => {
  for (let at = offset + digits - 1, rest = value; at >= offset; at--, rest = Math.floor(rest / 8))
    block[at] = 0x30 + (rest % 8);
};

/** The header's own checksum counts as 8 spaces. */
export const checksumOf = (block: Buffer): number => {
  let sum = 8 * 0x20;
  for (let at = 0; at < BLOCK; at++) sum += block[at]!;
  for (let at = 148; at < 156; at++) sum -= block[at]!;
  return sum;
};

/** Returns the block of a header, and the pax records for the values that don't fit in it. */
const encode = (entry: Omit<NewEntry, "type">, typeFlag: string) => {
  const block = zeros(BLOCK);
  const records: Buffer[] = [];
  const writeName = (key: string, offset: number, name: string): void => {
    const bytes = encodeName(name);
    bytes.copy(block, offset, 0, NAME_BYTES);
    if (bytes.length > NAME_BYTES) records.push(paxRecord(key, bytes));
  };
  const writeNumber = (key: string, offset: number, digits: number, value: number): void => {
    const fits = value >= 0 && value < 8 ** digits;
    writeOctal(block, offset, digits, fits ? value : 0);
    if (!fits) records.push(paxRecord(key, Buffer.from(String(value))));
  };
  writeName("path", 0, entry.name);
  writeOctal(block, 100, 7, entry.mode & 0o7777);
  writeNumber("uid", 108, 7, entry.uid);
  writeNumber("gid", 116, 7, entry.gid);
  writeNumber("size", 124, 11, entry.size ?? 0);
  writeNumber("mtime", 136, 11, Math.floor(entry.mtime.getTime() / 1_000));
  block.write(` ${typeFlag}`, 155);
  if (entry.linkname) writeName("linkpath", 157, entry.linkname);
  block.write(`ustar\0${"00"}`, 257);
  writeOctal(block, 329, 7, entry.devmajor ?? 0);
  writeOctal(block, 337, 7, entry.devminor ?? 0);
  writeOctal(block, 148, 6, checksumOf(block));
  for (const [name, value] of Object.entries(entry.xattrs ?? {})) records.push(paxRecord(XATTR + name, value));
  return { block, records };
};

/** Returns the header of an entry. A pax header precedes it if necessary. */
export const tarHeader = (entry: NewEntry): Buffer => {
  const { block, records } = encode(entry, TYPE_FLAGS[entry.type]);
  if (records.length === 0) return block;
  const size = records.reduce((sum, { length }) => sum + length, 0);
  const pax = { name: "PaxHeader", mode: 0o644, uid: 0, gid: 0, mtime: new Date(0), size };
  return Buffer.concat([encode(pax, "x").block, ...records, paddingFor(size), block]);
};
