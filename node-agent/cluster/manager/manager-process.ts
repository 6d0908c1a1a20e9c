// Runs the manager as a child process of the agent. The manager's standard input is a pipe from the agent. When the
// pipe closes, the manager shuts down gracefully, even if the agent was killed. control-plane/manager/agent-pipe.ts
// describes the messages on the pipes.
import { type ChildProcess, spawn } from "node:child_process";
import { createInterface } from "node:readline";
import type { Readable } from "node:stream";
import { fileURLToPath } from "node:url";
import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import { processStat } from "#base/linux/pidfd.ts";
import type { Logger } from "#base/log.ts";
import { MANAGER_YOUNG_GENERATION } from "#base/node/manager-heap.ts";
import { mainThreadTimes } from "#base/node/thread-times.ts";
import { type Condition, startWatchdog, type Watchdog } from "#base/watchdog.ts";

const ENTRY = fileURLToPath(import.meta.resolve("#control-plane/manager/main.ts"));
/** The agent's standard error, so that both processes write to the same log. */
const AGENT_LOG = 2;
const STOP_TIMEOUT_MS = 10_000;
const RELOAD_TIMEOUT_MS = 5_000;

export type ManagerProcess = {
  readonly pid: () => number;
  /** Resolves when the manager accepts requests. Rejects if the process ends before that. */
  readonly ready: Promise<void>;
  /** Rejects with the reason when the process ends. */
  readonly ended: Promise<never>;
  /** Whether a signal or a debugger has stopped the process. False if that can't be read, as without a free descriptor. */
  isStopped(): boolean;
  /** Lets a manager with the flag --early read the node's files. */
  proceed(): void;
  /** Makes the manager load the node's new certificate from disk. Resolves when it uses it, or after 5 s. */
  reload(): Promise<void>;
  /** Lets the manager transfer leadership and end. Kills it after 10 s. */
  stop(): Promise<void>;
};

/**
 * Saves the node's identity, encrypted with `unlockKey` unless that is empty, and without former keys. Returns false if
 * the node's current key is not the one with `keyDigest`.
 */
export type KeepKeys = (wanted: { readonly unlockKey: string; readonly keyDigest: string }) => boolean;

export type ManagerLock = {
  /** The key that decrypts the manager's files. Empty if they are not locked. */
  unlockKey(): string;
  keep: KeepKeys;
  /** The other managers have removed this one from the quorum, so its log is useless. */
  removed(): void;
  /** Called when the manager stops responding, and when it responds again. */
  silent(isSilent: boolean): void;
};

type Lines = {
  /** Writes a message to the manager's standard input. */
  readonly send: (message: object) => void;
  /** Called with each line from the manager that is not about keys. */
  readonly onLine: (line: string) => void;
};

/** Sends the unlock key to the manager, and serves its requests to save the node's identity. */
const serveKeys = (child: ChildProcess, lock: ManagerLock, logger: Logger, { send, onLine }: Lines): void => {
  const keep: KeepKeys = (wanted) => {
    try {
      return lock.keep(wanted);
    } catch (error) {
      logger.error("failed to save the node's identity with the cluster's autolock setting", { error });
      return false;
    }
  };
  const unlockKey = lock.unlockKey();
  if (unlockKey !== "") send({ unlockKey });
  createInterface({ input: child.stdio[3] as Readable }).on("line", (line) => {
    if (!line.startsWith("keep ")) return onLine(line);
    const { request, ...wanted } = JSON.parse(line.slice("keep ".length));
    send(keep(wanted) ? { kept: request } : { refused: request });
  });
};

const end = (child: ChildProcess, clock: Clock): Promise<void> =>
  new Promise((resolve) => {
    const cancel = clock.after(STOP_TIMEOUT_MS, () => child.kill("SIGKILL"));
    child.once("exit", () => {
      cancel();
      resolve();
    });
    child.stdin?.end();
  });

/**
 * Starts the manager as a child process, and serves its requests about keys through `lock`. If it exits, `ready` and
 * `ended` reject with `unavailable` and the reason.
 * @param args command line flags of control-plane/manager/main.ts
 */
export const startManagerProcess = (
  args: readonly string[],
  clock: Clock,
  logger: Logger,
  lock: ManagerLock,
): ManagerProcess => {
  const child = spawn(process.execPath, [...process.execArgv, MANAGER_YOUNG_GENERATION, ENTRY, ...args], {
    stdio: ["pipe", AGENT_LOG, AGENT_LOG, "pipe"],
  });
  const ready = Promise.withResolvers<void>();
  const ended = Promise.withResolvers<never>();
  for (const { promise } of [ready, ended]) promise.catch(() => {});
  let isReady = false;
  let reloadWhenReady = false;
  const reloading = new Set<() => void>();
  /** All lines that are not part of the protocol. They say why the manager can't start. */
  let failureReason = "";
  let watchdog: Watchdog | undefined;
  const onCondition = (condition: Condition): void => {
    if (condition === "hangs") {
      failureReason = "the manager has not responded for a minute";
      child.kill("SIGKILL");
    } else {
      if (condition === "silent") logger.warn("manager does not respond");
      else logger.info("manager responds again");
      lock.silent(condition === "silent");
    }
  };

  child.stdin?.on("error", () => {}); // the process has ended, which is reported below
  const send: Lines["send"] = (message) => void child.stdin?.write(`${JSON.stringify(message)}\n`);
  serveKeys(child, lock, logger, {
    send,
    onLine(line) {
      if (line === "ready") {
        isReady = true;
        watchdog = startWatchdog(clock, () => mainThreadTimes(child.pid!), onCondition);
        if (reloadWhenReady) child.kill("SIGHUP");
        ready.resolve();
      } else if (line === "alive") watchdog?.alive();
      else if (line === "reloaded") for (const done of reloading) done();
      else if (line === "removed") lock.removed();
      else failureReason += `${line}\n`;
    },
  });
  const fail = (reason: string): void => {
    watchdog?.stop();
    const error = new TswarmError("unavailable", failureReason.trim() || reason);
    ready.reject(error);
    ended.reject(error);
  };
  child.once("error", (error) => fail(`failed to start the manager: ${error.message}`));
  child.once("exit", (code, signal) => {
    const status = signal ?? `code ${code}`;
    fail(`the manager ended with ${status}. See the agent's log.`);
  });

  return {
    ready: ready.promise,
    ended: ended.promise,
    pid: () => child.pid ?? 0,
    isStopped() {
      try {
        return processStat(child.pid ?? 0)?.isStopped === true;
      } catch {
        return false;
      }
    },
    proceed: () => send({ proceed: true }),
    async reload() {
      // Until the manager is ready, SIGHUP would end it. But it may already have read the old certificate, so reload
      // later.
      if (!isReady) {
        reloadWhenReady = true;
        return;
      }
      child.kill("SIGHUP");
      await new Promise<void>((resolve) => {
        const done = () => {
          cancel();
          reloading.delete(done);
          resolve();
        };
        const cancel = clock.after(RELOAD_TIMEOUT_MS, done);
        reloading.add(done);
      });
    },
    async stop() {
      const hasEnded = child.pid === undefined || child.exitCode !== null || child.signalCode !== null;
      if (!hasEnded) await end(child, clock);
    },
  };
};
