// Runs buf (https://buf.build) on folders of .proto files. It needs neither the network nor the history of git.
import { execFile } from "node:child_process";
import { createRequire } from "node:module";
import { resolve } from "node:path";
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

/** Describes each change from `baseline` to `folder` that breaks clients or stored data, and each syntax error. */
export const breakingChanges = async (folder: string, baseline: string): Promise<string[]> => {
  try {
    await buf("breaking", folder, "--against", baseline, "--config", RULES, "--error-format", "json");
    return [];
  } catch (error) {
    const { code, stdout } = error as { code?: unknown; stdout: Buffer };
    if (code !== FOUND_PROBLEMS) throw error;
    const lines = stdout.toString().trim().split("\n");
    return lines.map((line) => (JSON.parse(line) as { message: string }).message);
  }
};
