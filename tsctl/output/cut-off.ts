// `tsctl ps | head` closes the pipe early, which is no error. But a program's output or an archive that was cut off must not look
// like a success.
import { constants } from "node:os";

let needsAll = false;

/** From now on, a closed standard output ends tsctl with the code of SIGPIPE, as it ends Docker's client. */
export const requireWholeOutput = (): void => {
  needsAll = true;
};

/** Handles the errors of standard output. */
export const endOnWriteError = ({ code, message }: NodeJS.ErrnoException): never => {
  if (code === "EPIPE") process.exit(needsAll ? 128 + constants.signals.SIGPIPE : undefined);
  process.stderr.write(`tsctl: failed to write the output: ${message}\n`);
  process.exit(1);
};
