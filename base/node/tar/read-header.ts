// Decodes the headers of tar archives: POSIX.1-2017, pax, "ustar Interchange Format", and the older formats v7 and GNU.

import { fieldError } from "#base/errors.ts";
import { decodeName } from "#base/node/file-names.ts";
import { SPARSE_NAME } from "./pax.ts";
import { BLOCK, checksumOf, type EntryType, TYPE_FLAGS } from "./write-header.ts";

/** Names are as in file-names.ts. */
export type TarHeader = {
  readonly type: EntryType;
  readonly name: string;
  readonly linkname: string;
  readonly mode: number;
  readonly uid: number;
  readonly gid: number;
  readonly mtime: Date;
  /** Only files have content. */
  readonly size: number;
  readonly devmajor: number;
  readonly devminor: number;
  /** The values are latin1 text, so that they keep their bytes. */
  readonly pax: ReadonlyMap<string, string>;
};

/** The type flag of a file with holes in the format GNU. */
export const GNU_SPARSE = "S";

const TYPES: ReadonlyMap<string, EntryType> = new Map([
  ...Object.entries(TYPE_FLAGS).map(([type, flag]) => [flag, type as EntryType] as const),
  // "7" is a contiguous file, which Linux does not have.
  ...["\0", "7", GNU_SPARSE].map((flag) => [flag, "file"] as const),
]);

const ZEROS = Buffer.alloc(BLOCK);

const damaged = (): Error => new Error("a header is wrong");

/** Returns a field up to its first zero byte, as latin1 text. */
export const textAt = (bytes: Buffer, offset: number, length: number): string => {
  let end = offset;
  while (end < offset + length && bytes[end]) end++;
  return end === offset ? "" : bytes.toString("latin1", offset, end);
};

const isBlank = (byte: number | undefined): boolean => byte === 0 || byte === 0x20;

/** Reads octal digits. If the first bit is set, the other bits are a number in two's complement. */
export const numberAt = (block: Buffer, offset: number, length: number): number => {
  if (block[offset]! < 0x80) {
    let [at, octal] = [offset, 0];
    while (at < offset + length && isBlank(block[at])) at++;
    for (; at < offset + length && !isBlank(block[at]); at++) {
      const digit = block[at]! - 0x30;
      if (!(digit >= 0 && digit < 8)) throw damaged();
      octal = 8 * octal + digit;
    }
    return octal;
  }
  const value = Number(BigInt.asIntN(8 * length - 1, BigInt(`0x${block.toString("hex", offset, offset + length)}`)));
  if (!Number.isSafeInteger(value)) throw damaged();
  return value;
};

/** Returns the type flag of a header, or undefined for a block of zeros. Throws if the checksum is wrong. */
export const flagOf = (block: Buffer): string | undefined => {
  if (block.equals(ZEROS)) return undefined;
  if (checksumOf(block) !== numberAt(block, 148, 8)) throw damaged();
  return String.fromCharCode(block[156]!);
};

/** Returns a size or an id. Throws for other values. */
export const wholeNumber = (value: number | string | undefined): number => {
  if (!/^\d{1,15}$/.test(String(value))) throw damaged();
  return Number(value);
};

export const sizeOf = (block: Buffer): number => wholeNumber(numberAt(block, 124, 12));

const pathOf = (block: Buffer): string => {
  // The format GNU has other fields at the place of the prefix.
  const prefix = textAt(block, 257, 6) === "ustar" ? textAt(block, 345, 155) : "";
  return (prefix && `${prefix}/`) + textAt(block, 0, 100);
};

/** @param pax the records that precede the header, and replace its fields */
export const decodeHeader = (block: Buffer, flag: string, pax: TarHeader["pax"]): TarHeader => {
  const name = decodeName(pax.get(SPARSE_NAME) || pax.get("path") || pathOf(block));
  const linkname = decodeName(pax.get("linkpath") || textAt(block, 157, 100));
  // The format v7 has no flag for folders.
  const type = "0\0".includes(flag) && name.endsWith("/") ? "directory" : TYPES.get(flag);
  if (type === undefined) {
    const reason = "its entry in the archive has an unknown format";
    throw fieldError("invalid", name, reason, "Create the archive with tar --format=posix");
  }
  // The kernel would read "..\0" as "..", which the checks of names don't expect.
  if (`${name}${linkname}`.includes("\0")) throw new Error("a name has a zero byte");
  // Other programs skip the content, so it must not be read as further entries.
  if (type === "directory" && flag === "0" && wholeNumber(pax.get("size") || sizeOf(block)) > 0) throw damaged();
  if ((type === "link" || type === "symlink") && linkname === "") throw new Error("a link has no target");
  const mtime = new Date(Number(pax.get("mtime") || numberAt(block, 136, 12)) * 1_000);
  if (Number.isNaN(mtime.getTime())) throw damaged();
  const isDevice = type === "character-device" || type === "block-device";
  return {
    type,
    name,
    linkname,
    mode: numberAt(block, 100, 8),
    uid: wholeNumber(pax.get("uid") || numberAt(block, 108, 8)),
    gid: wholeNumber(pax.get("gid") || numberAt(block, 116, 8)),
    mtime,
    size: type === "file" ? wholeNumber(pax.get("size") || sizeOf(block)) : 0,
    devmajor: isDevice ? numberAt(block, 329, 8) : 0,
    devminor: isDevice ? numberAt(block, 337, 8) : 0,
    pax,
  };
};
