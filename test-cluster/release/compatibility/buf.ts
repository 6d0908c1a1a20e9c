// Runs buf (https://buf.build) on folders of .proto files. It needs neither the network nor the history of git.
import { execFile } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { promisify } from "node:util";

const BUF = createRequire(import.meta.url).resolve("@bufbuild/buf/bin/buf");

/** The exit code of buf if it has found problems in the files. */
const FOUND_PROBLEMS = 100;

/** The strictest set of rules. It protects the encoding, and also the names in code that clients have generated. */
const RULES = JSON.stringify({ version: "v2", breaking: { use: ["FILE"] } });

export const PROTO_FOLDER = resolve(import.meta.dirname, "../../../proto/v1");

const buf = async (...args: string[]): Promise<Buffer> =>
  (await promisify(execFile)(process.execPath, [BUF, ...args], { encoding: "buffer" })).stdout;

/** The files as an encoded FileDescriptorSet. Comments and layout have no effect on it. */
export const descriptorsOf = (folder: string): Promise<Buffer> =>
  buf("build", folder, "--as-file-descriptor-set", "--exclude-source-info", "--output", "-");

/** Writes the descriptors of these messages, and of all that they contain, to the file `path`. */
const extract = async (folder: string, messages: readonly string[], path: string): Promise<string> => {
  await buf("build", folder, ...messages.map((name) => `--type=tswarm.v1.${name}`), "--output", path);
  return path;
};

const compare = async (input: string, baseline: string): Promise<string[]> => {
  try {
    await buf("breaking", input, "--against", baseline, "--config", RULES, "--error-format", "json");
    return [];
  } catch (error) {
    const { code, stdout } = error as { code?: unknown; stdout: Buffer };
    if (code !== FOUND_PROBLEMS) throw error;
    const lines = stdout.toString().trim().split("\n");
    return lines.map((line) => (JSON.parse(line) as { message: string }).message);
  }
};

/**
 * Describes each change from `baseline` to `folder` that breaks clients or stored data, and each syntax error.
 * @param messages compare only these, and all that they contain
 */
export const breakingChanges = async (
  folder: string,
  baseline: string,
  messages?: readonly string[],
): Promise<string[]> => {
  if (messages === undefined) return compare(folder, baseline);
  const dir = mkdtempSync(join(tmpdir(), "tswarm-buf-"));
  try {
    const present = await extract(folder, messages, join(dir, "present.binpb"));
    return await compare(present, await extract(baseline, messages, join(dir, "baseline.binpb")));
  } finally {
    rmSync(dir, { recursive: true });
  }
};
