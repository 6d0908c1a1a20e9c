// Waits for the end of containers and of their conmon, and finds out how they have ended.

import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { TswarmError } from "#base/errors.ts";
import { isAlive, type ProcessId, type ProcessWatch, SIGKILL, sendSignal, watchProcess } from "#base/linux/pidfd.ts";
import type { Logger } from "#base/log.ts";
import { taskError } from "#proto/model/task-error.ts";
import { readExit } from "./conmon.ts";
import { BOOT_ID, type ContainerRecord } from "./container-record.ts";
import { type MemoryOfContainer, ranOutOfMemory } from "./out-of-memory.ts";
import { type ExitStatus, UNKNOWN_EXIT_CODE } from "./runtime.ts";

/** How long conmon may copy output after the container's first process has ended. Then conmon is killed. */
const OUTPUT_DRAIN_MS = 10_000;
/** A process that still runs so long after SIGKILL hangs in the kernel. */
const KILL_LIMIT_MS = 10_000;
/** The delay before another attempt to watch a container. */
const RETRY_MS = 1000;

export class ExitWatcher {
  readonly #exitDir: string;
  readonly #logger: Logger;
  readonly #watches = new Set<ProcessWatch>();

  constructor(exitDir: string, logger: Logger) {
    this.#exitDir = exitDir;
    this.#logger = logger;
  }

  /**
   * Resolves when the container has ended. conmon writes the exit code before it ends. A conmon that hangs is killed
   * after the container has ended.
   */
  async exitOf(id: string, record: ContainerRecord, memory: MemoryOfContainer): Promise<ExitStatus> {
    let wereBothGone: boolean | undefined;
    for (;;) {
      try {
        wereBothGone ??= !isAlive(record.conmon) && !isAlive(record.container);
        const killed = await this.#waitForContainer(id, record);
        await this.orKill(this.#waitForEnd(record.conmon), OUTPUT_DRAIN_MS, id, record.conmon);
        const exit = readExit(record.hasExitInBundle ? join(memory.bundle, "exit") : join(this.#exitDir, id));
        const exitCode = exit?.code ?? UNKNOWN_EXIT_CODE;
        const why = killed || (exit === undefined ? this.#lostExitReason(record, wereBothGone) : "");
        let reason = why === "" ? undefined : taskError("interrupted", { reason: why, exitCode });
        if (ranOutOfMemory(memory, exit)) reason = taskError("out_of_memory", { exitCode });
        if (exit !== undefined) return { ...exit, reason };
        this.#logger.warn("exit code of container is unknown", { container: id, reason: why });
        return { code: exitCode, at: Date.now(), reason, nodeRestarted: wereBothGone };
      } catch (error) {
        // For example EMFILE. The container may still be running.
        this.#logger.warn("failed to watch container, retrying", { container: id, error });
        await sleep(RETRY_MS, undefined, { ref: false });
      }
    }
  }

  /** @param wereBothGone the container and conmon have ended while no agent was running */
  #lostExitReason({ bootId }: ContainerRecord, wereBothGone: boolean): string {
    if (bootId !== BOOT_ID) return "the node was restarted";
    // The boot id outlasts a soft reboot, and the restart of a node that is itself a container.
    if (wereBothGone) return "the node was restarted, or its processes were killed";
    return `the exit code is unknown, because conmon has not written it to ${this.#exitDir}`;
  }

  /**
   * Resolves when the container's first process has ended. Without conmon nobody reads its output, and most programs
   * fail when they write some. So a container whose conmon has ended is killed, and the reason returned.
   */
  async #waitForContainer(id: string, { container, conmon }: ContainerRecord): Promise<string> {
    const ended = this.#waitForEnd(container);
    await Promise.race([ended, this.#waitForEnd(conmon)]);
    if (!isAlive(container)) return "";
    this.#logger.error("conmon has ended before its container, killing the container", { container: id });
    sendSignal(container, SIGKILL);
    await ended;
    return "conmon, which records the output, has ended";
  }

  /**
   * Returns `end`. Kills a process of the container if that takes longer than `delayMs`. Rejects with `unavailable` if the
   * process survives this, for example because it waits for a disk or a server that does not answer.
   */
  orKill<T>(end: Promise<T>, delayMs: number, id: string, process: ProcessId): Promise<T> {
    const survived = Promise.withResolvers<never>();
    const attempt = (work: () => void): void => {
      try {
        work();
      } catch (error) {
        // For example EMFILE.
        this.#logger.warn("failed to kill container, retrying", { container: id, error });
        timer = setTimeout(attempt, RETRY_MS, work);
      }
    };
    const kill = (): void => {
      sendSignal(process, SIGKILL);
      timer = setTimeout(attempt, KILL_LIMIT_MS, check);
    };
    const check = (): void => {
      if (!isAlive(process)) return;
      const what = `process ${process.pid} has not ended ${KILL_LIMIT_MS / 1000} s after SIGKILL`;
      survived.reject(
        new TswarmError("unavailable", `${what}. It may wait for a disk or a server that does not answer.`),
      );
    };
    let timer = setTimeout(attempt, delayMs, kill);
    return Promise.race([end, survived.promise]).finally(() => clearTimeout(timer));
  }

  async #waitForEnd(process: ProcessId): Promise<void> {
    if (!isAlive(process)) return;
    await new Promise<void>((resolve) => {
      const watch = watchProcess(process.pid, () => {
        this.#watches.delete(watch);
        resolve();
      });
      this.#watches.add(watch);
    });
  }

  close(): void {
    for (const watch of this.#watches) watch.close();
    this.#watches.clear();
  }
}
