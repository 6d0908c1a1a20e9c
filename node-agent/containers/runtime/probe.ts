// Runs the program of a health check in a container, and reads its output.
import { Socket } from "node:net";
import { setImmediate as nextTurn } from "node:timers/promises";
import { succeeds } from "#base/attempt.ts";
import { TswarmError } from "#base/errors.ts";
import { closeFd, highFd, openPairs, pipe } from "#base/linux/descriptors.ts";
import { processStat } from "#base/linux/pidfd.ts";
import type { Child } from "#base/linux/spawn.ts";
import { socketPair } from "#base/linux/unix-sockets.ts";
import { type Entrance, enterContainer } from "./enter.ts";
import { readLater } from "./program-output.ts";
import type { Probe, ProbeResult } from "./runtime.ts";

/** As in Docker, more output is ignored. */
export const MAX_PROBE_OUTPUT = 4_096;

/** The exit code of `enter` when it can't enter the container. */
const NOT_ENTERED = 125;

/** How long `enter` may take to reap the processes of a check that was killed. */
const REAP_LIMIT_MS = 5_000;

/** Keeps the start of what a program writes. */
const keepStart = (stream: Socket) => {
  let chunks: Buffer[] = [];
  let room = MAX_PROBE_OUTPUT;
  let isSlow = true;
  stream.on("data", (chunk: Buffer) => {
    if (room > 0) chunks.push(chunk.subarray(0, room));
    room -= chunk.length;
    if (room <= 0 && isSlow) readLater(stream);
  });
  return {
    text: () => Buffer.concat(chunks).toString(),
    clear() {
      chunks = [];
      room = MAX_PROBE_OUTPUT;
    },
    /** Reads what is in the pipe now. */
    async drain() {
      isSlow = false;
      stream.resume();
      // The stream is read after the first turn.
      await nextTurn();
      await nextTurn();
      isSlow = true;
    },
  };
};

/** A running `enter`. */
type Runner = ReturnType<typeof startRunner>;

const startRunner = (entrance: Entrance, argv: readonly string[]) => {
  const [[ownSocket, socket], [outRead, outWrite]] = openPairs(socketPair, pipe);
  // These stay open as long as the container runs.
  const agent = new Socket({ fd: highFd(ownSocket), readable: true, writable: true });
  const written = new Socket({ fd: highFd(outRead), readable: true, writable: false });
  const close = (): void => {
    agent.destroy();
    written.destroy();
  };
  let child: Child;
  try {
    child = enterContainer(entrance, argv, outWrite, socket);
  } catch (error) {
    close();
    throw error;
  } finally {
    closeFd(outWrite);
    closeFd(socket);
  }

  const output = keepStart(written);
  let hasEnded = false;
  let answer: PromiseWithResolvers<number> | undefined;
  // Errors such as EPIPE mean that `enter` has ended.
  for (const stream of [agent, written]) stream.on("error", () => {});
  // The output was written before the answer.
  agent.on("data", ([code]: Buffer) => void output.drain().then(() => answer?.resolve(code!)));
  void child.exit.then(async (code) => {
    hasEnded = true;
    await output.drain();
    // For example, the container has removed its working directory. The output says so.
    if (code === NOT_ENTERED) answer?.resolve(code);
    answer?.reject(new TswarmError("internal", `the process for health checks ended with exit code ${code}`));
    close();
  });

  return {
    child,
    /** Lets `enter` end. */
    close,
    /** The start of the output since the last call of `run`. */
    output: output.text,
    hasEnded: () => hasEnded,
    /** Runs the program once, and returns its exit code. Rejects when `enter` is killed meanwhile. */
    run(): Promise<number> {
      output.clear();
      answer = Promise.withResolvers();
      agent.write("\n");
      return answer.promise;
    },
  };
};

export type ProbeOptions = {
  /** Returns what `enter` needs to know of the container. Throws when the container is not running. */
  readonly entrance: () => Entrance;
  /** Returns the pids of all processes in the container's cgroup. */
  readonly processes: () => readonly number[];
};

/** Creates a probe. It starts `enter` when it first runs, and again if it has ended. */
export const createProbe = (argv: readonly string[], { entrance, processes }: ProbeOptions): Probe => {
  let runner: Runner | undefined;
  const close = (): void => {
    runner?.close();
    runner = undefined;
  };

  /** Kills the processes in the session of `enter`, except itself and `sparedGroup`. Returns how many there were. */
  const killOthers = ({ pid: session }: Child, sparedGroup?: number): number => {
    const others = processes().filter((pid) => {
      const stat = processStat(pid);
      return pid !== session && stat?.session === session && stat.group !== sparedGroup;
    });
    // A process may just have ended.
    for (const pid of others) succeeds(() => process.kill(pid, "SIGKILL"));
    return others.length;
  };

  /**
   * Kills all processes that the program has started, unless they have a session of their own. `enter` and its reapers, which
   * are one process group, end when they have reaped them. If they don't, the reapers are killed, and at last `enter`.
   */
  const kill = ({ child }: Runner): void => {
    killOthers(child, child.pid);
    close();
    const killRest = (): void => {
      if (killOthers(child) === 0) process.kill(child.pid, "SIGKILL");
    };
    // After an error such as EMFILE, the next round tries again.
    const timer = setInterval(() => succeeds(killRest), REAP_LIMIT_MS).unref();
    void child.exit.then(() => clearInterval(timer));
  };

  return {
    close,
    async run(timeoutMs): Promise<ProbeResult> {
      if (runner === undefined || runner.hasEnded()) runner = startRunner(entrance(), argv);
      const current = runner;
      let timer: NodeJS.Timeout | undefined;
      const timeout = new Promise<undefined>((resolve) => {
        timer = setTimeout(() => {
          kill(current);
          resolve(undefined);
        }, timeoutMs);
      });
      try {
        const code = await Promise.race([current.run(), timeout]);
        return { code, output: current.output() };
      } finally {
        clearTimeout(timer);
      }
    },
  };
};
