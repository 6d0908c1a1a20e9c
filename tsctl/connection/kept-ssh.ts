// Keeps an SSH connection open for later commands, as a control master of OpenSSH. There are three ways to the agent:
//
// 1. For root, the master forwards a local socket to that of the agent. No program starts on the host.
// 2. Other users need sudo, and some hosts forbid forwarding. Then a session of the master runs `tsctl dial-stdio`.
// 3. If there is no master, or it doesn't answer, a new connection runs that command and becomes the master.
import { hash } from "node:crypto";
import { existsSync, rmSync } from "node:fs";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Duplex } from "node:stream";
import { fieldError } from "#base/errors.ts";
import { parseDuration } from "#specs/quantities.ts";
import { AGENT_SOCKET, askSsh, dialSsh, firstBytes } from "#tsctl/connection/ssh.ts";
import { privateFolder } from "#tsctl/start/private-folder.ts";

const MAX_KEEP_MS = 24 * 3_600_000;
/** After a suspend or a change of the network, a connection is silent. A wrong guess only costs a new login. */
const PATIENCE_MS = 3_000;
/**
 * A socket's path has at most 103 bytes on macOS. This leaves room for our folder, the name, and the 17 characters that ssh
 * appends at first. Other characters, such as "%" and ":", have a meaning for ssh.
 */
const USABLE_PARENT = /^\/[\w./-]{0,49}$/;

type Master = {
  readonly controlPath: string;
  /** The local end of the forwarding. Only root may open the agent's socket. */
  readonly forwardedPath: string | undefined;
  /** They make `ssh` the master, unless there is one. */
  readonly flags: readonly string[];
  readonly hasProxy: boolean;
};

const options = (...settings: string[]): string[] => settings.flatMap((setting) => ["-o", setting]);

const keepSeconds = (): number => {
  const text = process.env.TSWARM_SSH_KEEP || "5m";
  const ms = parseDuration(text);
  if (ms !== undefined && ms <= MAX_KEEP_MS) return Math.ceil(ms / 1_000);
  const remedy = "Write for example 10m, or 0 to keep no connection";
  throw fieldError("invalid", "TSWARM_SSH_KEEP", `"${text}" is not a duration of at most 24h`, remedy);
};

const socketFolder = (): string | undefined =>
  [process.env.XDG_RUNTIME_DIR ?? "", tmpdir(), "/tmp"]
    .values()
    .filter((parent) => USABLE_PARENT.test(parent))
    .map(privateFolder)
    .find((folder) => folder !== undefined);

/** Undefined if no connection to the host should be kept. */
const masterFor = async (host: string): Promise<Master | undefined> => {
  const seconds = keepSeconds();
  // The ssh of Windows can't share a connection.
  if (seconds === 0 || process.platform === "win32") return undefined;
  const config = await askSsh(host, ["-G"]);
  const hasProxy = /^proxy(command|jump) /m.test(config);
  // A ProxyCommand, also that of a jump host, may choose the host by something that we don't see, such as AWS_PROFILE.
  if (hasProxy && !process.env.TSWARM_SSH_KEEP) return undefined;
  const lines = config.split("\n");
  const isLeftToUs = lines.includes("controlmaster false") && !/^controlpath /m.test(config);
  const folder = isLeftToUs ? socketFolder() : undefined;
  if (folder === undefined) return undefined;
  // After a change of the configuration, the same name may mean another host or user.
  const controlPath = join(folder, hash("sha256", config).slice(0, 16));
  const flags = options("ControlMaster=auto", `ControlPath=${controlPath}`, `ControlPersist=${seconds}`);
  flags.push(...options("StreamLocalBindUnlink=yes"));
  // This keeps the connection in the tables of NAT routers.
  if (lines.includes("serveraliveinterval 0")) flags.push(...options("ServerAliveInterval=60"));
  return {
    controlPath,
    forwardedPath: lines.includes("user root") ? `${controlPath}.agent` : undefined,
    flags,
    hasProxy,
  };
};

/** A connection in the background must not occupy the user's ports, or offer the user's keys and display to the host. */
const NO_FORWARDINGS = options("ClearAllForwardings=yes", "ForwardAgent=no", "ForwardX11=no", "Tunnel=no");

const requestOfMaster = (host: string, { controlPath }: Master, ...request: string[]): Promise<string> =>
  askSsh(host, ["-F", "/dev/null", "-S", controlPath, "-O", ...request]);

const dialForwarded = (path: string, signal: AbortSignal): Promise<Duplex | undefined> =>
  new Promise((resolve) => {
    const socket = connect(path);
    const giveUp = (): void => void socket.destroy();
    signal.addEventListener("abort", giveUp);
    socket.on("error", giveUp).once("close", () => resolve(undefined));
    void firstBytes(socket).then(() => {
      signal.removeEventListener("abort", giveUp);
      resolve(socket);
    });
  });

/** Never logs in, so that `signal` can't interrupt the question for a password. */
const dialSession = async (host: string, master: Master, signal: AbortSignal): Promise<Duplex | undefined> => {
  if (signal.aborted || !existsSync(master.controlPath)) return undefined;
  const flags = [...options(`ControlPath=${master.controlPath}`, "ProxyCommand=false"), ...NO_FORWARDINGS];
  // If the reason lasts, the next attempt reports it.
  return dialSsh(host, flags, signal).catch(() => undefined);
};

/** The server was reached. Another attempt would repeat questions, and count as another failed login. */
const REFUSED_LOGIN = /Permission denied|authentication failures|Host key verification failed/;

const dialAsMaster = (host: string, master: Master): Promise<Duplex> =>
  dialSsh(host, [...master.flags, ...NO_FORWARDINGS]).catch((error: Error) => {
    // ssh can't create the socket, for example in a sandbox.
    if (error.message.includes(master.controlPath)) return dialSsh(host);
    // With ControlPersist, ssh discards what a proxy prints. An ordinary connection reports it.
    if (master.hasProxy && !existsSync(master.controlPath) && !REFUSED_LOGIN.test(error.message)) return dialSsh(host);
    throw error;
  });

/** Like `dialSsh`. Nothing is sent before the agent has answered, so trying several ways repeats no request. */
export const dialKeptSsh = async (host: string): Promise<Duplex> => {
  const master = await masterFor(host);
  if (master === undefined) return dialSsh(host);
  const { forwardedPath } = master;
  const patience = AbortSignal.timeout(PATIENCE_MS);
  const isForwarded = forwardedPath !== undefined && existsSync(forwardedPath);
  const forwarded = isForwarded ? await dialForwarded(forwardedPath, patience) : undefined;
  if (forwarded !== undefined) return forwarded;

  let socket = await dialSession(host, master, patience);
  // The host forbids forwarding. Spare later commands the attempt: a master creates the socket only once.
  if (socket !== undefined && isForwarded) rmSync(forwardedPath, { force: true });
  if (socket === undefined && patience.aborted) {
    // Unlike "exit", this lets other commands continue if the connection is only slow.
    await requestOfMaster(host, master, "stop");
    if (isForwarded) rmSync(forwardedPath, { force: true });
  }
  socket ??= await dialAsMaster(host, master);
  if (forwardedPath !== undefined)
    await requestOfMaster(host, master, "forward", "-L", `${forwardedPath}:${AGENT_SOCKET}`);
  return socket;
};
