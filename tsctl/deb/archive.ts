// Writes and checks the file format of Debian packages, see deb(5): an ar archive of two compressed tar archives.

import { posix } from "node:path";
import { Readable } from "node:stream";
import { constants, createZstdCompress, zstdDecompressSync } from "node:zlib";
import { succeeds } from "#base/attempt.ts";
import { type NewEntry, paddingFor, tarEnd, tarHeader } from "#base/node/tar/write-header.ts";

export type Member = Buffer | { readonly linkTo: string };

/** By path, without a leading slash. The folders are implied. */
export type Tree = ReadonlyMap<string, Member>;

/** Scripts and ELF files. The modes of the source files say nothing on Windows, and depend on the umask elsewhere. */
const isProgram = (data: Buffer): boolean => ["#!", "\x7fELF"].some((mark) => data.subarray(0, 4).indexOf(mark) === 0);

const NAME_BYTES = 100;
const PREFIX = { offset: 345, bytes: 155 };
const CHECKSUM = { offset: 148, bytes: 8 };

/** dpkg can't read pax headers. So the first folders of a long name go into the field "prefix" of ustar. */
const ustarHeader = (entry: NewEntry): Buffer => {
  const name = Buffer.from(entry.name);
  if (name.length <= NAME_BYTES) return tarHeader(entry);
  const slash = name.indexOf("/", name.length - NAME_BYTES - 1);
  if (slash < 0 || slash > PREFIX.bytes) throw new Error(`the path ${entry.name} is too long for a Debian package`);
  const header = tarHeader({ ...entry, name: name.subarray(slash + 1).toString() });
  name.copy(header, PREFIX.offset, 0, slash);
  header.fill(" ", CHECKSUM.offset, CHECKSUM.offset + CHECKSUM.bytes);
  const checksum = header.reduce((sum, byte) => sum + byte);
  header.write(`${checksum.toString(8).padStart(6, "0")}\0`, CHECKSUM.offset);
  return header;
};

const foldersAbove = (path: string): readonly string[] => {
  const folder = posix.dirname(path);
  return folder === "." ? [] : [`${folder}/`, ...foldersAbove(folder)];
};

const tarOf = (tree: Tree, time: number): readonly Buffer[] => {
  const paths = new Set(["", ...tree.keys(), ...[...tree.keys()].flatMap(foldersAbove)]);
  const blocks = [...paths].sort().flatMap((path) => {
    const member = tree.get(path);
    const common = { name: `./${path}`, uid: 0, gid: 0, mtime: new Date(time * 1_000) };
    if (member === undefined) return [ustarHeader({ ...common, type: "directory", mode: 0o755 })];
    if ("linkTo" in member) return [ustarHeader({ ...common, type: "symlink", mode: 0o777, linkname: member.linkTo })];
    const header = ustarHeader({
      ...common,
      type: "file",
      mode: isProgram(member) ? 0o755 : 0o644,
      size: member.length,
    });
    return [header, member, paddingFor(member.length)];
  });
  return [...blocks, tarEnd()];
};

/** See ar(5). Members begin at even offsets. */
const arMember = (name: string, pieces: readonly Buffer[], time: number): readonly Buffer[] => {
  const size = pieces.reduce((sum, { length }) => sum + length, 0);
  const owners = "0".padEnd(6).repeat(2);
  const header = `${name.padEnd(16)}${`${time}`.padEnd(12)}${owners}100644  ${`${size}`.padEnd(10)}\`\n`;
  return [Buffer.from(header), ...pieces, Buffer.from("\n".repeat(size % 2))];
};

const AR_MAGIC = "!<arch>\n";
const AR_HEADER_BYTES = 60;

/** The checksum is all that shows damage to dpkg. */
const compress = (blocks: readonly Buffer[]): Promise<Buffer[]> =>
  Readable.from(blocks)
    .pipe(createZstdCompress({ chunkSize: 1 << 20, params: { [constants.ZSTD_c_checksumFlag]: 1 } }))
    .toArray();

/** @param time of all files, in seconds since the epoch */
export const debArchive = async (control: Tree, data: Tree, time: number): Promise<Buffer> =>
  Buffer.concat([
    Buffer.from(AR_MAGIC),
    ...arMember("debian-binary", [Buffer.from("2.0\n")], time),
    ...arMember("control.tar.zst", await compress(tarOf(control, time)), time),
    ...arMember("data.tar.zst", await compress(tarOf(data, time)), time),
  ]);

const canDecompress = (data: Buffer): boolean => succeeds(() => zstdDecompressSync(data));

/** What is wrong with a package after an interrupted or faulty download. Undefined for other kinds of files. */
export const damageOf = (data: Buffer): "incomplete" | "damaged" | undefined => {
  if (data.toString("latin1", 0, AR_MAGIC.length) !== AR_MAGIC) return undefined;
  for (let at = AR_MAGIC.length; at < data.length;) {
    const name = data.toString("latin1", at, at + 16).trim();
    const size = Number(data.toString("latin1", at + 48, at + 58));
    const start = at + AR_HEADER_BYTES;
    at = start + size + (size % 2);
    if (!(size >= 0 && at <= data.length)) return "incomplete";
    if (name.endsWith(".zst") && !canDecompress(data.subarray(start, start + size))) return "damaged";
  }
  return undefined;
};
