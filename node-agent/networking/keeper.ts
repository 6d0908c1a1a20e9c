// An agent that crashes can't hand over its sockets. So a small process, the keeper, has copies of them all the time, and the next
// agent takes them from there (handover.ts). It only runs while there are sockets. `make build` compiles it from keeper.c.
import { Socket } from "node:net";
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
import { announceKeeper, HANDOVER_MS, NAME_BYTES, type Sockets } from "#node-agent/networking/handover.ts";

/** A keeper that hangs is replaced, because the removal of containers waits for it. */
const ANSWER_MS = 10_000;

/** The promises never reject. A keeper that fails is restarted, and gets all sockets again. */
export type Keeper = {
  /** Resolves when the keeper has its copy. `fd` must stay open until `release` or `stop` has resolved. */
  keep(name: string, fd: number): Promise<void>;
  /** Resolves when the copy is closed. */
  release(name: string): Promise<void>;
  /** Releases all sockets. */
  stop(): Promise<void>;
};

const spawnKeeper = (): Child & { readonly channel: Socket } => {
  const program = fileURLToPath(import.meta.resolve("#node-agent/networking/keeper"));
  const [ours, theirs] = socketPair();
  const fds = [theirs];
  try {
    fds.push(sealableFile("tswarm-socket-names"));
    fds.push(pidfdOpen(process.pid));
    return { ...spawn([program, String(HANDOVER_MS / 1000)], fds, []), channel: new Socket({ fd: ours }) };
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

const startProcess = () => {
  const { pid, exit, channel } = spawnKeeper();
  const id = processId(pid);
  const failure = Promise.withResolvers<Error>();
  const unanswered: (() => void)[] = [];
  channel.on("error", failure.resolve).on("data", (results: Buffer) => {
    for (const errno of results) {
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
export const createKeeper = (path: string, supervisor: Supervisor): Keeper => {
  const sockets: Sockets = new Map();
  let running: ReturnType<typeof startProcess> | undefined;
  let supervised: Supervised | undefined;
  /** Resolves when the previous process has ended, and its copies are closed. */
  let ended: Promise<void> | undefined;

  const run = async (signal: AbortSignal): Promise<void> => {
    const keeper = startProcess();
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
