// Descriptions of files in containers, for `docker cp`.
import type { FileInfo } from "#proto/gen/control.ts";

/** Types and special bits of stat(2), and how Go's os.FileMode has them (io/fs/fs.go). */
const GO_BITS: readonly (readonly [number, number, number])[] = [
  // mask, value, bit of Go
  [0o170000, 0o040000, 2 ** 31], // directory
  [0o170000, 0o120000, 2 ** 27], // link
  [0o170000, 0o060000, 2 ** 26], // block device
  [0o170000, 0o020000, 2 ** 26 + 2 ** 21], // character device
  [0o170000, 0o010000, 2 ** 25], // named pipe
  [0o170000, 0o140000, 2 ** 24], // socket
  [0o4000, 0o4000, 2 ** 23], // set-user-ID
  [0o2000, 0o2000, 2 ** 22], // set-group-ID
  [0o1000, 0o1000, 2 ** 20], // sticky
];

export const goFileMode = (mode: number): number =>
  GO_BITS.reduce((sum, [mask, value, bit]) => ((mode & mask) === value ? sum + bit : sum), mode & 0o777);

/** The value of the header X-Docker-Container-Path-Stat. */
export const pathStat = ({ name, size, mode, modifiedAt, linkTarget }: FileInfo): string => {
  const stat = { name, size, mode: goFileMode(mode), mtime: new Date(modifiedAt).toISOString(), linkTarget };
  return Buffer.from(JSON.stringify(stat)).toString("base64");
};
