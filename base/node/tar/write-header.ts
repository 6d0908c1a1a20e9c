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

/** The zeros that complete the last block of a file. */
export const paddingFor = (size: number): Buffer => Buffer.alloc((BLOCK - (size % BLOCK)) % BLOCK);

/** The blocks that end an archive. */
export const tarEnd = (): Buffer => Buffer.alloc(2 * BLOCK);

const octal = (value: number, digits: number): string => value.toString(8).padStart(digits, "0");

/** Returns the block of a header, and the pax records for the values that don't fit in it. */
const encode = (entry: Omit<NewEntry, "type">, typeFlag: string) => {
  const block = Buffer.alloc(BLOCK);
  const records: Buffer[] = [];
  const writeName = (key: string, offset: number, name: string): void => {
    const bytes = encodeName(name);
    bytes.copy(block, offset, 0, NAME_BYTES);
    if (bytes.length > NAME_BYTES) records.push(paxRecord(key, bytes));
  };
  const writeNumber = (key: string, offset: number, digits: number, value: number): void => {
    const fits = value >= 0 && value < 8 ** digits;
    block.write(octal(fits ? value : 0, digits), offset);
    if (!fits) records.push(paxRecord(key, Buffer.from(String(value))));
  };
  writeName("path", 0, entry.name);
  block.write(octal(entry.mode & 0o7777, 7), 100);
  writeNumber("uid", 108, 7, entry.uid);
  writeNumber("gid", 116, 7, entry.gid);
  writeNumber("size", 124, 11, entry.size ?? 0);
  writeNumber("mtime", 136, 11, Math.floor(entry.mtime.getTime() / 1_000));
  // The header's own checksum counts as 8 spaces.
  block.write(`${" ".repeat(8)}${typeFlag}`, 148);
  writeName("linkpath", 157, entry.linkname ?? "");
  block.write(`ustar\0${"00"}`, 257);
  block.write(`${octal(entry.devmajor ?? 0, 7)}\0${octal(entry.devminor ?? 0, 7)}`, 329);
  const checksum = block.reduce((sum, byte) => sum + byte);
  block.write(`${octal(checksum, 6)}\0`, 148);
  for (const [name, value] of Object.entries(entry.xattrs ?? {})) records.push(paxRecord(XATTR + name, value));
  return { block, records: Buffer.concat(records) };
};

/** Returns the header of an entry. A pax header precedes it if necessary. */
export const tarHeader = (entry: NewEntry): Buffer => {
  const { block, records } = encode(entry, TYPE_FLAGS[entry.type]);
  if (records.length === 0) return block;
  const pax = { name: "PaxHeader", mode: 0o644, uid: 0, gid: 0, mtime: new Date(0), size: records.length };
  return Buffer.concat([encode(pax, "x").block, records, paddingFor(records.length), block]);
};
