// Reads a Debian package on this machine, and finds out which version it contains.
import { Readable } from "node:stream";
import { fieldError, TswarmError } from "#base/errors.ts";
import type { Cli, RemoteHost } from "#tsctl/cli.ts";
import { damageOf } from "#tsctl/deb/archive.ts";

export type PackageFile = {
  readonly path: string;
  readonly data: Uint8Array;
  readonly version: string;
  /** Debian's name, such as arm64. */
  readonly architecture: string;
};

/** The fields are at the beginning of a package. */
const HEAD_BYTES = 256 << 10;

export const MAX_PACKAGE_BYTES = 128 << 20;

export const sizeInMb = ({ data }: PackageFile): number => Math.round(data.length / 1e6);

const REMEDY = "Leave out --package to install the version of this tsctl, or specify another file";

/** Throws if the file can't be read or is damaged. Needs no host. */
export const readPackageData = async (cli: Cli, path: string): Promise<Uint8Array> => {
  const data = await cli.read(path, MAX_PACKAGE_BYTES).catch((error: Error) => {
    throw new TswarmError("invalid", `can't read the package ${path}: ${error.message}. ${REMEDY}.`, { cause: error });
  });
  const damage = damageOf(Buffer.from(data.buffer, data.byteOffset, data.length));
  if (damage) throw fieldError("invalid", "--package", `${path} is ${damage}`, "Download or build it again");
  return data;
};

/** @param remote any Debian host. It decodes the fields, because this machine may have no dpkg */
export const readPackage = async (cli: Cli, remote: RemoteHost, path: string): Promise<PackageFile> => {
  const data = await readPackageData(cli, path);
  const show = `dpkg-deb --show --showformat '\${Package} \${Version} \${Architecture}' - 2>/dev/null || true`;
  const fields = await remote.run(show, { input: Readable.from([data.subarray(0, HEAD_BYTES)]) });
  const [name, version = "", architecture = ""] = fields.split(" ");
  if (name !== "tswarm") throw fieldError("invalid", "--package", `${path} is not a Debian package of tswarm`, REMEDY);
  return { path, data, version, architecture };
};

/** Returns the package for the architecture of a host. Throws if there is none. */
export const packageOfHost = (files: readonly PackageFile[], host: string, architecture: string): PackageFile => {
  const file = files.find((each) => each.architecture === architecture);
  if (file !== undefined) return file;
  const given = files.map((each) => `${each.path} is for ${each.architecture}`).join(", ");
  const remedy = `Leave out --package, or build one for it with \`make deb ARCH=${architecture}\``;
  throw fieldError("invalid", "--package", `${host} is ${architecture}, but ${given}`, remedy);
};
