// Reaches hosts through the system's `ssh`, so that the user's keys, agent and ~/.ssh/config apply. A host is written as
// ssh://[user@]host[:port], which `ssh` reads itself.
import type { ChildProcess } from "node:child_process";
import { Duplex, type Readable } from "node:stream";
import { shellWord } from "#base/text/shell-word.ts";

/** The bundle replaces imports of this module by a stub, see scripts/build.ts. */
const { execFile, spawn } = process.getBuiltinModule("node:child_process");

/** The last arguments of `ssh` before the command. OpenSSH refuses IPv6 addresses in URIs. */
const destinationOf = (host: string): string[] => {
  const [, user = "", address, port] = /^ssh:\/\/(.*@)?\[(.+)\](?::(\d+))?$/.exec(host) ?? [];
  if (address === undefined) return ["--", host];
  return [...(port === undefined ? [] : ["-p", port]), "--", user + address];
};

/**
 * Starts `ssh`. It ignores Ctrl-C: the terminal sends it to all processes, but tsctl may still need the connection.
 * @param ignored the signals that it ignores, as `trap` names them
 */
export const startSsh = (host: string, flags: readonly string[], command: string, ignored = "INT"): ChildProcess => {
  const args = ["-T", ...flags, ...destinationOf(host), command];
  // Windows has no shell for this. There, Ctrl-C also ends the connection.
  if (process.platform === "win32") return spawn("ssh", args, { stdio: "pipe" });
  return spawn("sh", ["-c", `trap "" ${ignored}; exec ssh "$@"`, "sh", ...args], { stdio: "pipe" });
};

/** Runs `ssh` with flags for which it does not log in. Returns its output, which is empty if it fails. */
export const askSsh = (host: string, flags: readonly string[]): Promise<string> =>
  new Promise((resolve) => {
    execFile("ssh", [...flags, ...destinationOf(host)], (error, output) => resolve(error ? "" : output)).stdin?.end();
  });

/** A command line that runs a script as root, in any login shell. Other users need `sudo` without a password. */
export const asRoot = (script: string): string => {
  const root = `if [ "$(id -u)" = 0 ]; then exec sh -c "$1"; else exec sudo -n env "SSH_CONNECTION=$SSH_CONNECTION" sh -c "$1"; fi`;
  return `sh -c ${shellWord(root)} sh ${shellWord(script)}`;
};

/** What `ssh` has printed, as a part of a sentence. It ends lines with CR LF. */
export const sshReason = (printed: string): string => printed.replaceAll("\r", "").trim().replace(/\.$/, "");

export const AGENT_SOCKET = "/run/tswarm/tswarm.sock";
const DIAL = `exec tsctl --host unix:${AGENT_SOCKET} dial-stdio`;
const MAX_ERROR_CHARACTERS = 4_096;
/** How long to wait for a message after `ssh` has ended. A control master or a proxy may keep its pipes open. */
const LAST_OUTPUT_MS = 500;

/** Resolves when the stream has something to read, and never if it ends before. */
export const firstBytes = (stream: Readable): Promise<void> =>
  new Promise((resolve) => {
    // This event also announces the end.
    stream.once("readable", () => {
      if (stream.readableLength > 0) resolve();
    });
  });

/**
 * Connects to the agent's socket on a host. Resolves when the agent has sent its first bytes (the settings of HTTP/2),
 * and rejects with what `ssh` or the remote tsctl has printed.
 * @param flags additional flags of `ssh`
 * @param signal ends the attempt, but not the connection
 */
export const dialSsh = async (
  host: string,
  flags: readonly string[] = [],
  signal?: AbortSignal,
  command = asRoot(DIAL),
): Promise<Duplex> => {
  // tsctl may clean up after its terminal has closed. This ssh ends with its input.
  const child = startSsh(host, flags, command, "INT HUP");
  let printed = "";
  child.stderr!.setEncoding("utf8").on("data", (text: string) => {
    printed = (printed + text).slice(-MAX_ERROR_CHARACTERS);
  });
  const giveUp = (): void => {
    child.kill("SIGKILL");
    for (const pipe of child.stdio) pipe?.destroy();
  };
  const giveUpLater = (): void => void setTimeout(giveUp, LAST_OUTPUT_MS).unref();
  signal?.addEventListener("abort", giveUp);
  child.once("exit", giveUpLater);
  await new Promise<void>((resolve, reject) => {
    void firstBytes(child.stdout!).then(resolve);
    child.once("error", reject);
    child.once("close", () => {
      // The advice of the remote tsctl is for users of that host.
      const reason = sshReason(printed).replace(/^tsctl: (.+?)\. .*/s, "$1");
      reject(new Error(reason || "ssh ended without a message"));
    });
  });
  signal?.removeEventListener("abort", giveUp);
  child.off("exit", giveUpLater);
  // @ts-expect-error Node.js documents a pair of its own streams, but its types allow only web streams.
  return Duplex.from({ readable: child.stdout!, writable: child.stdin! });
};

/** What `tsctl dial-stdio --manager` prints when it is connected. The manager itself waits for the client's first bytes. */
export const CONNECTED = "\n";

/** Like `dialSsh`, to the port of the host's manager. That needs no rights on the host. */
export const dialManagerOverSsh = async (host: string): Promise<Duplex> => {
  const socket = await dialSsh(host, [], undefined, `${DIAL} --manager`);
  await firstBytes(socket);
  socket.read(CONNECTED.length);
  return socket;
};
