// A host on which tsctl runs scripts as root, to install tswarm and to check the host.

import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import { TswarmError } from "#base/errors.ts";
import { ControlDefinition } from "#proto/gen/control.ts";
import { NodeLocalDefinition } from "#proto/gen/node.ts";
import type { RemoteHost, ScriptOptions } from "#tsctl/cli.ts";
import { type Connection, connect, connectOver } from "#tsctl/connection/client.ts";
import { asRoot, dialSsh, sshReason, startSsh } from "#tsctl/connection/ssh.ts";
import { DEFAULT_HOST } from "#tsctl/context.ts";

const MAX_ERROR_LINES = 20;

const finish = async (child: ReturnType<typeof startSsh>, { input, onLine }: ScriptOptions): Promise<string> => {
  const output: string[] = [];
  const errors: string[] = [];
  const collect = (stream: Readable, lines: string[]): void => {
    createInterface({ input: stream }).on("line", (line) => {
      lines.push(line);
      onLine?.(line);
    });
  };
  collect(child.stdout!, output);
  collect(child.stderr!, errors);
  const ended = new Promise<number | null>((resolve, reject) => {
    child.once("error", reject);
    child.once("close", resolve);
  });
  // If the script ends without reading its input, its exit code says more than the broken pipe.
  await pipeline(input ?? Readable.from([]), child.stdin!).catch(() => {});
  const code = await ended;
  if (code === 0) return output.join("\n");
  throw new TswarmError("unsupported", errors.slice(-MAX_ERROR_LINES).join("\n") || `the exit code is ${code}`);
};

/** Printed when scripts can run as root. Some hosts print other texts first. */
const READY = "ready for tsctl";
/** The exit code of `ssh` if the connection failed. Others are those of the command. */
const SSH_FAILED = 255;

const connectionError = (name: string, code: number | null, printed: string): TswarmError => {
  const reason = sshReason(printed) || `the exit code is ${code}`;
  if (code === SSH_FAILED)
    return new TswarmError("unavailable", `can't connect to ${name}: ${reason}. Check that \`ssh ${name}\` works.`);
  const remedy = "Log in as root, or as a user who can run `sudo` without a password (NOPASSWD in /etc/sudoers)";
  return new TswarmError("unsupported", `can't run commands as root on ${name}: ${reason}. ${remedy}.`);
};

const thisMachine = (): RemoteHost => {
  if (process.platform !== "linux" || process.getuid?.() !== 0)
    throw new TswarmError("unsupported", "a node needs Linux and root. Use sudo, or name another host.");
  const { spawn } = process.getBuiltinModule("node:child_process");
  const connections: Connection[] = [];
  const connectToAgent = async (): Promise<Connection> => {
    const connection = await connect({ host: DEFAULT_HOST }).catch((cause: Error) => {
      const message = `can't connect to the agent: ${cause.message}. See \`systemctl status tswarm-agent\`.`;
      throw new TswarmError("unavailable", message, { cause });
    });
    connections.push(connection);
    return connection;
  };
  return {
    name: "this machine",
    // Ctrl-C must not reach dpkg.
    run: (script, options = {}) => finish(spawn("sh", ["-c", script], { detached: true }), options),
    local: async () => (await connectToAgent()).client(NodeLocalDefinition),
    control: async () => (await connectToAgent()).client(ControlDefinition),
    async close() {
      for (const connection of connections) connection.close();
    },
  };
};

/**
 * Opens one SSH connection that all scripts share, so that the user enters a password only once. Rejects with
 * `unavailable` if that fails, and with `unsupported` if the user can't run commands as root. The connection also ends with
 * this process.
 * @param host ssh://[user@]host[:port], or `DEFAULT_HOST` for this machine
 */
export const openRemoteHost = async (host: string): Promise<RemoteHost> => {
  if (host === DEFAULT_HOST) return thisMachine();
  const name = host.replace("ssh://", "");
  const folder = await mkdtemp(join(tmpdir(), "tsctl-"));
  // The ssh of Windows can't share a connection.
  const isShared = process.platform !== "win32";
  const flags = isShared ? ["-o", `ControlPath=${join(folder, "s")}`] : [];
  const mainFlags = isShared ? ["-o", "ControlMaster=yes", "-o", "ControlPersist=no", ...flags] : [];
  // `cat` keeps the connection open until its input is closed.
  const command = `${asRoot(`echo ${READY}`)} && exec cat`;
  const main = startSsh(host, mainFlags, command);
  const ended = new Promise<number | null>((resolve) => main.once("close", resolve));
  const connections: Connection[] = [];
  const close = async (): Promise<void> => {
    for (const connection of connections) connection.close();
    main.kill();
    // `ssh` misses a signal that arrives just before it waits for input. The end of its input wakes it.
    main.stdin!.destroy();
    await ended;
    await rm(folder, { recursive: true, force: true });
  };
  let printed = "";
  // Without a shell, a missing ssh is reported here. "close" follows.
  main.once("error", (error) => {
    printed += error.message;
  });
  main.stderr!.setEncoding("utf8").on("data", (text: string) => {
    printed += text;
  });
  const isReady = new Promise<true>((resolve) => {
    createInterface({ input: main.stdout! }).on("line", (line) => {
      if (line === READY) resolve(true);
      else printed += `${line}\n`;
    });
  });
  const opened = await Promise.race([isReady, ended]);
  if (opened !== true) {
    await close();
    throw connectionError(name, opened, printed);
  }
  const connectToAgent = async (): Promise<Connection> => {
    const socket = await dialSsh(host, flags).catch((cause: Error) => {
      const remedy = "Look for the reason with `systemctl status tswarm-agent` there";
      const message = `can't connect to the agent on ${name}: ${cause.message}. ${remedy}.`;
      throw new TswarmError("unavailable", message, { cause });
    });
    const connection = connectOver(socket);
    connections.push(connection);
    return connection;
  };
  return {
    name,
    run: (script, options = {}) => finish(startSsh(host, flags, asRoot(script)), options),
    local: async () => (await connectToAgent()).client(NodeLocalDefinition),
    control: async () => (await connectToAgent()).client(ControlDefinition),
    close,
  };
};
