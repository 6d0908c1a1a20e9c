// crun says only in a text why it could not start a program.

import type { ErrorInfo } from "#base/coded-text.ts";
import { taskError, taskErrorArgs } from "./task-error.ts";

/** Undefined if the message has another reason than a missing or unusable file. `program` is empty if crun names none. */
export const crunErrorInfo = (message: string): ErrorInfo | undefined => {
  const program = /executable file `(.*)` not found/.exec(message)?.[1] ?? "";
  if (/not found|No such file/i.test(message)) return taskError("program_not_found", { program }).info;
  if (/permission denied|not permitted|exec format/i.test(message)) return taskError("program_not_executable", {}).info;
  return undefined;
};

/** For `crun create`, where a missing file may also be a mount or a library. */
export const crunCreateErrorInfo = (message: string): ErrorInfo | undefined =>
  /executable|is not a regular file/.test(message) ? crunErrorInfo(message) : undefined;

/** The exit code that a shell reports for a program that does not exist or can't be executed. */
export const startFailureCode = (info: ErrorInfo | undefined): number | undefined => {
  if (taskErrorArgs(info, "program_not_found")) return 127;
  return taskErrorArgs(info, "program_not_executable") ? 126 : undefined;
};
