// A created container waits for a byte on a FIFO. It counts as started when the FIFO is gone. So the FIFO is deleted before
// the byte is written, as `crun start` does it, and a program never runs while its container counts as created.
import { closeSync, constants, fstatSync, openSync, readdirSync, readlinkSync, rmSync, writeSync } from "node:fs";
import { attempt } from "#base/attempt.ts";
import { isBeforeExec, type ProcessId, sendSignal, signalNumber } from "#base/linux/pidfd.ts";

export const START_FIFO = "exec.fifo";

const WITHOUT_WAITING = constants.O_WRONLY | constants.O_NONBLOCK;

/** Lets a created container run its program. Returns false if it does not wait, for example because it was killed. */
export const continueContainer = (fifo: string): boolean => {
  const fd = attempt(() => openSync(fifo, WITHOUT_WAITING));
  if (fd === undefined) return false;
  try {
    rmSync(fifo);
    writeSync(fd, "\0");
  } catch (error) {
    // The container has just ended, and its exit status says so. After a killed agent had opened the FIFO, crun reads in a
    // loop, and exits if it finds a writer but no byte.
    if ((error as NodeJS.ErrnoException).code !== "EPIPE") throw error;
  } finally {
    closeSync(fd);
  }
  return true;
};

/** Writes the byte if the container still waits on a deleted FIFO, because an agent was killed between the two steps. */
export const finishInterruptedStart = (container: ProcessId): void => {
  if (!isBeforeExec(container)) return;
  const folder = `/proc/${container.pid}/fd`;
  const name = readdirSync(folder).find((fd) => readlinkSync(`${folder}/${fd}`).endsWith(`/${START_FIFO} (deleted)`));
  if (name === undefined) return;
  // crun reads in a loop by now, and fails if it finds a writer but no byte.
  sendSignal(container, signalNumber("SIGSTOP"));
  const fd = openSync(`${folder}/${name}`, WITHOUT_WAITING);
  try {
    if (fstatSync(fd).isFIFO()) writeSync(fd, "\0");
  } finally {
    closeSync(fd);
    sendSignal(container, signalNumber("SIGCONT"));
  }
};
