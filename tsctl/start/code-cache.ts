// Runs a bundle with the bytecode that V8 has compiled in an earlier run. Unlike the compile cache of Node.js, this one has a
// file for each command, so that a command finds all of its functions and loads no others. The files contain no values.
import { accessSync, constants, mkdirSync, readFileSync, renameSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { Script } from "node:vm";
import { crc32 } from "node:zlib";
import { privateFolder } from "./private-folder.ts";

/** An event of `process`. Code that is saved after V8's flags have changed would not fit the next process. */
export const BEFORE_FLAGS_CHANGE = "tsctl:before-flags-change";

/** The cache of the bundle's top level, with which the first run of each command begins. */
const TOP_LEVEL = "top.level";

/**
 * Wraps a CommonJS bundle for `runCached`.
 * @param code only ASCII
 * @param digest identifies the code. V8 itself only compares its length.
 */
export const cacheableScript = (code: string, digest: string): string => `// ${digest}\n(function(require){${code}\n})`;

const isOwnAndWritable = (folder: string): boolean => {
  try {
    accessSync(folder, constants.W_OK);
    // With sudo, don't leave files that the owner can't remove.
    return statSync(folder).uid === (process.geteuid?.() ?? 0);
  } catch {
    return false;
  }
};

const CHECKSUM_BYTES = 4;

/** The end of a cache file. V8 has no checksum, and crashes on damaged bytecode. */
const trailerOf = (bytecode: Buffer, stamp: Buffer): Buffer => {
  const checksum = Buffer.alloc(CHECKSUM_BYTES);
  checksum.writeUInt32LE(crc32(bytecode));
  return Buffer.concat([stamp, checksum]);
};

/** Undefined if the file is missing or damaged, or belongs to another bundle. */
const readCache = (path: string, stamp: Buffer): Buffer | undefined => {
  try {
    const content = readFileSync(path);
    const bytecode = content.subarray(0, -stamp.length - CHECKSUM_BYTES);
    return content.subarray(bytecode.length).equals(trailerOf(bytecode, stamp)) ? bytecode : undefined;
  } catch {
    return undefined;
  }
};

const writeCache = (path: string, stamp: Buffer, script: Script): void => {
  const temporary = `${path}.${process.pid}`;
  try {
    mkdirSync(dirname(path), { recursive: true, mode: 0o755 });
    try {
      const bytecode = script.createCachedData();
      writeFileSync(temporary, Buffer.concat([bytecode, trailerOf(bytecode, stamp)]), { flag: "wx", mode: 0o644 });
      renameSync(temporary, path);
    } finally {
      rmSync(temporary, { force: true });
    }
  } catch {
    // The disk may be full. Without a cache, the command only starts more slowly.
  }
};

/**
 * Runs the result of `cacheableScript`. If the cache `name` is missing or doesn't fit, it is written when the process
 * succeeds: beside the bundle for its owner, and into the temporary folder for other users.
 */
export const runCached = (filename: string, name: string, require: NodeJS.Require): void => {
  const bytes = readFileSync(filename);
  const source = bytes.toString("latin1");
  const stamp = Buffer.from(`${source.slice(0, source.indexOf("\n"))} ${process.version} ${process.arch}`);
  const shared = dirname(filename);
  const own = isOwnAndWritable(shared) ? shared : privateFolder(tmpdir());
  const read = (file: string): Buffer | undefined =>
    (own === undefined ? undefined : readCache(join(own, ".cache", file), stamp)) ??
    readCache(join(shared, ".cache", file), stamp);

  const ofCommand = read(name);
  const script = new Script(source, { filename, cachedData: ofCommand ?? read(TOP_LEVEL) });
  const isAccepted = script.cachedDataRejected === false;
  if (own !== undefined && !(isAccepted && ofCommand)) {
    if (!isAccepted) writeCache(join(own, ".cache", TOP_LEVEL), stamp, script);
    const save = (exitCode = 0): void => {
      process.off("exit", save);
      if (exitCode === 0) writeCache(join(own, ".cache", name), stamp, script);
    };
    process.on("exit", save).once(BEFORE_FLAGS_CHANGE, save);
  }
  script.runInThisContext()(require);
};
