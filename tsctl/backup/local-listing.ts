// Lists a repository with the restic of this machine. The nodes' way to run restic needs Linux and native code.

import type { ExecFileException } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { fieldError, TswarmError } from "#base/errors.ts";
import { ResticMessages } from "#base/restic-messages.ts";
import type { Repository } from "#base/restic-repository.ts";
import { sftpOptions } from "#base/restic-sftp.ts";
import type { ListSnapshotsResponse } from "#proto/gen/control.ts";
import { type ListedSnapshot, snapshotOf } from "#proto/model/backup.ts";

// The bundle replaces an import of this module.
const { execFile } = process.getBuiltinModule("node:child_process");

const LIMITS = { timeout: 120_000, maxBuffer: 256 << 20 };

const refusal = ({ reason, hasWrongPassword }: ResticMessages, fallback = ""): TswarmError =>
  fieldError(
    "invalid",
    hasWrongPassword ? "--secret-file" : "--repository",
    `restic: ${reason || fallback}`,
    "Check the address, and the password and credentials in the file",
  );

const runRestic = async (repository: Repository, messages: ResticMessages, signal: AbortSignal): Promise<string> => {
  // Only this user can open the folder.
  const folder = mkdtempSync(join(tmpdir(), "tsctl-"));
  let files = 0;
  const fileWith = (data: Uint8Array | string): string => {
    const path = join(folder, String(++files));
    writeFileSync(path, data, { mode: 0o600 });
    return path;
  };
  // RESTIC_PASSWORD_FILE would take precedence over the secret.
  const inherited = Object.entries(process.env).filter(([name]) => !name.startsWith("RESTIC_"));
  const env = { ...Object.fromEntries(inherited), ...repository.variables, RESTIC_REPOSITORY: repository.url };
  try {
    const args = [...sftpOptions(repository, fileWith), "snapshots", "--no-cache", "--no-lock", "--json"];
    const { promise, resolve, reject } = Promise.withResolvers<string>();
    const child = execFile("restic", args, { ...LIMITS, env, signal }, (error, output) =>
      error ? reject(error) : resolve(output),
    );
    createInterface({ input: child.stderr! }).on("line", (line) => {
      // restic would repeat a refused request for minutes.
      if (/^(Stat|List)/.test(messages.add(line) ?? "")) child.kill();
    });
    return await promise;
  } finally {
    rmSync(folder, { recursive: true });
  }
};

/** The answer that a manager would give. */
export const listLocally = async (repository: Repository, signal: AbortSignal): Promise<ListSnapshotsResponse> => {
  const messages = new ResticMessages(repository.variables);
  const output = await runRestic(repository, messages, signal).catch(({ code, killed, message }: ExecFileException) => {
    if (signal.aborted) throw new TswarmError("cancelled", "interrupted");
    if (code !== "ENOENT") throw refusal(messages, killed ? `no listing within ${LIMITS.timeout / 1_000} s` : message);
    throw fieldError("unsupported", "--repository", "this machine has no restic", "Install the package restic");
  });
  const listed: ListedSnapshot[] = JSON.parse(output) ?? [];
  const snapshots = listed.flatMap((each) => snapshotOf(each) ?? []).filter(({ image }) => image === undefined);
  if (snapshots.length === 0 && messages.skipped !== "") throw refusal(messages);
  return { snapshots: snapshots.sort((a, b) => a.at - b.at), incomplete: messages.skipped };
};
