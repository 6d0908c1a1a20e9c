// Creates user namespaces. The kernel refuses that to a process with threads, so a program does it. The program holds the
// namespace until a container has joined it, and ends with the agent at the latest.
import { writeFileSync } from "node:fs";
import { TswarmError } from "#base/errors.ts";
import { closeFd, openPairs, pipe } from "#base/linux/descriptors.ts";
import { readLine, withinLimit } from "#base/linux/program.ts";
import { PROGRAM_ENV, spawnAndClose } from "#base/linux/spawn.ts";
import { RANGE_SIZE } from "#specs/container/user-namespace.ts";

const LIMIT_MS = 60_000;
const READY = "ready";
const FAILURE = "failed to create a user namespace";

/** Returns the pid of a process in the namespaces that `command` creates. It runs until `cleanup` is disposed. */
const hold = async (command: readonly string[], cleanup: DisposableStack): Promise<number> => {
  const [input, output] = openPairs(pipe, pipe);
  cleanup.adopt(input[1], closeFd);
  const answer = readLine(output[0]);
  const argv = [...command, "sh", "-c", `echo ${READY}; read end`];
  const child = spawnAndClose(argv, [input[0], output[1], output[1]], PROGRAM_ENV);
  const line = await withinLimit(child, FAILURE, LIMIT_MS, answer);
  if (line === READY) return child.pid;
  throw new TswarmError("unsupported", `${FAILURE} (${line}). Check the sysctl user.max_user_namespaces.`);
};

/** @param withNetwork also creates a network namespace, over which root of the user namespace has power */
export const holdUsers = async (firstId: number, withNetwork: boolean, cleanup: DisposableStack): Promise<number> => {
  const pid = await hold(["unshare", "--user", ...(withNetwork ? ["--net"] : [])], cleanup);
  for (const map of ["uid_map", "gid_map"]) writeFileSync(`/proc/${pid}/${map}`, `0 ${firstId} ${RANGE_SIZE}`);
  return pid;
};

/** Creates a network namespace in the user namespace at `path`. */
export const holdNetwork = (path: string, cleanup: DisposableStack): Promise<number> =>
  hold(["nsenter", `--user=${path}`, "unshare", "--net"], cleanup);
