// An agent that crashes can't hand over its sockets. So a small process, the keeper, has copies of them all the time, and the next
// agent takes them from there (handover.ts). It also starts the stand-in (dns-stand-in.ts).
// It only runs while there are sockets. `make build` compiles it from keeper.c.

import { Socket } from "node:net";
import { resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { TswarmError } from "#base/errors.ts";
import { closeFd } from "#base/linux/descriptors.ts";
import { SyscallError } from "#base/linux/errno.ts";
import { sealableFile } from "#base/linux/files.ts";
import { pidfdOpen, processId, SIGKILL, sendSignal } from "#base/linux/pidfd.ts";
import { type Child, spawn } from "#base/linux/spawn.ts";
import { socketPair } from "#base/linux/unix-sockets.ts";
import { realClock } from "#base/node/system.ts";
import { type Supervised, type Supervisor, untilAborted } from "#base/supervisor.ts";
import { announceKeeper, NAME_BYTES, type Sockets } from "#node-agent/network/dns/handover.ts";

/** A keeper that hangs is replaced, because the removal of containers waits for it. */
const ANSWER_MS = 10_000;

/** The promises never reject. A keeper that fails is restarted, and gets all sockets again. */
export type Keeper = {
  /** Resolves when the keeper has its copy. `fd` must stay open until `release` or `stop` has resolved. */
  keep(name: string, fd: number): Promise<void>;
  /** Resolves when the copy is closed. */
  release(name: string): Promise<void>;
  /** Until this call, the agent counts as absent, and the stand-in answers the queries that wait. */
  beginServing(): void;
  /** Releases all sockets. */
  stop(): Promise<void>;
};

const [PING, PONG] = [255, -1];

export type AgentFolders = { readonly runDir: string; readonly dataDir: string };

const keeperIn = (runDir: string): string[] => [
  fileURLToPath(import.meta.resolve("#node-agent/network/dns/keeper")),
  resolve(runDir),
];

/** For sockets that need no stand-in. */
export const idleKeeperCommand = (runDir: string): string[] => [...keeperIn(runDir), "/bin/true"];

export const keeperCommand = ({ runDir, dataDir }: AgentFolders): string[] => [
  ...keeperIn(runDir),
  process.execPath,
  "--disable-warning=ExperimentalWarning",
  "--max-semi-space-size=1",
  fileURLToPath(import.meta.resolve("#node-agent/dns-stand-in.ts")),
  resolve(runDir),
  resolve(dataDir),
  runDir,
];

const spawnKeeper = (command: readonly string[]): Child & { readonly channel: Socket } => {
  const [ours, theirs] = socketPair();
  const fds = [theirs];
  try {
    fds.push(sealableFile("tswarm-socket-names"));
    fds.push(pidfdOpen(process.pid));
    return { ...spawn(command, fds, []), channel: new Socket({ fd: ours }) };
  } catch (error) {
    closeFd(ours);
    throw error;
  } finally {
    for (const fd of fds) closeFd(fd);
  }
};

/** struct request of keeper.c */
const encodeRequest = (fd: number, name: string): Buffer => {
  const bytes = Buffer.alloc(4 + NAME_BYTES);
  bytes.write(name, bytes.writeInt32LE(fd));
  return bytes;
};

const startProcess = (command: readonly string[], serving: Promise<void>) => {
  const { pid, exit, channel } = spawnKeeper(command);
  const id = processId(pid);
  const failure = Promise.withResolvers<Error>();
  const unanswered: (() => void)[] = [];
  channel.on("error", failure.resolve).on("data", (results: Buffer) => {
    for (const errno of results) {
      if (errno === PING) {
        void serving.then(() => channel.write(encodeRequest(PONG, "")));
        continue;
      }
      if (errno !== 0) failure.resolve(new SyscallError("copy a socket", errno));
      unanswered.shift()?.();
    }
  });
  void exit.then((code) => failure.resolve(new TswarmError("internal", `it ended with code ${code}`)));
  const onTimeout = (): void => failure.resolve(new TswarmError("internal", "it does not answer"));
  return {
    id,
    failure: failure.promise,
    request(fd: number, name: string): Promise<void> {
      channel.write(encodeRequest(fd, name));
      return new Promise<void>((done) => unanswered.push(done)).finally(realClock.after(ANSWER_MS, onTimeout));
    },
    async kill(): Promise<void> {
      try {
        channel.destroy();
        sendSignal(id, SIGKILL);
        await exit;
      } finally {
        for (const done of unanswered.splice(0)) done();
      }
    },
  };
};

/** @param path the file for `takeOver` */
export const createKeeper = (path: string, command: readonly string[], supervisor: Supervisor): Keeper => {
  const serving = Promise.withResolvers<void>();
  const sockets: Sockets = new Map();
  let running: ReturnType<typeof startProcess> | undefined;
  let supervised: Supervised | undefined;
  /** Resolves when the previous process has ended, and its copies are closed. */
  let ended: Promise<void> | undefined;

  const run = async (signal: AbortSignal): Promise<void> => {
    const keeper = startProcess(command, serving.promise);
    running = keeper;
    try {
      announceKeeper(path, keeper.id);
      for (const [name, fd] of sockets) void keeper.request(fd, name);
      const error = await Promise.race([keeper.failure, untilAborted(signal)]);
      if (error) throw error;
    } finally {
      if (running === keeper) running = undefined;
      const killed = keeper.kill();
      ended = killed.catch(() => {});
      await killed;
    }
  };

  const stop = async (): Promise<void> => {
    const last = supervised;
    supervised = undefined;
    sockets.clear();
    await last?.stop();
  };

  return {
    stop,
    beginServing: serving.resolve,
    async keep(name, fd) {
      supervised ??= supervisor.keep("socket keeper", run);
      sockets.set(name, fd);
      await running?.request(fd, name);
    },
    async release(name) {
      const fd = sockets.get(name);
      if (fd === undefined) return;
      sockets.delete(name);
      await (sockets.size === 0 ? stop() : (running?.request(fd, "") ?? ended));
    },
  };
};
