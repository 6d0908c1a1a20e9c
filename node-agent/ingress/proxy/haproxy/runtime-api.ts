// A client of HAProxy's runtime API (management.txt, section 9.3).
import { connect } from "node:net";
import { text } from "node:stream/consumers";
import { TswarmError } from "#base/errors.ts";
import { closeFd, openFd } from "#base/linux/descriptors.ts";
import { cleanMessage } from "#base/linux/program.ts";
import { realClock } from "#base/node/system.ts";
import { mainThreadTimes } from "#base/node/thread-times.ts";
import { startWatchdog } from "#base/watchdog.ts";

/** Sends one command and returns the answer. */
export type Ask = (command: string) => Promise<string>;

/** Calls `use` with a path of the file that fits into the address of a Unix socket. It is valid until `use` returns. */
export const withShortPath = <T>(folder: string, name: string, use: (path: string) => T): T => {
  using cleanup = new DisposableStack();
  const fd = cleanup.adopt(openFd(folder), closeFd);
  return use(`/proc/self/fd/${fd}/${name}`);
};

/** Fails if the process hangs, but waits for one that only gets no CPU. */
export const askAt = async (
  folder: string,
  process: { readonly pid: number; readonly socket: string },
  command: string,
): Promise<string> => {
  const socket = withShortPath(folder, process.socket, (path) => connect(path));
  const watchdog = startWatchdog(
    realClock,
    () => mainThreadTimes(process.pid),
    (condition) => {
      if (condition === "hangs")
        socket.destroy(new TswarmError("unavailable", "HAProxy has not answered for a minute"));
    },
  );
  socket.write(`${command}\n`);
  const answer = await text(socket).finally(watchdog.stop);
  // Every answer ends with an empty line.
  if (answer === "") throw new TswarmError("unavailable", "HAProxy has closed the connection without an answer");
  return answer.trim();
};

/** The API has no status codes. Most commands answer nothing if they succeed. */
export const run = async (ask: Ask, command: string, success = /^$/): Promise<void> => {
  const answer = await ask(command);
  if (success.test(answer)) return;
  // Further lines may have a key.
  throw new TswarmError("internal", `HAProxy has refused "${command.split("\n", 1)[0]}": ${cleanMessage(answer)}`);
};

/** Reads a table whose heading begins with "# ". */
export const rowsOf = (answer: string): Record<string, string>[] => {
  const [heading = "", ...lines] = answer.slice(answer.indexOf("# ") + 2).split("\n");
  const names = heading.split(" ");
  return lines
    .filter((line) => line !== "")
    .map((line) => Object.fromEntries(line.split(" ").map((value, i) => [names[i], value])));
};
