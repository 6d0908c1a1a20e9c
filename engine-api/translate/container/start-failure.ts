// Docker's words for a program that could not be started. Its command line chooses its exit code by them.

import type { ErrorInfo } from "#base/errors.ts";
import { isTaskError } from "#proto/model/task-error.ts";

/** Returns `text` if Docker has no words for the reason. */
export const startFailureText = (text: string, info: ErrorInfo | undefined): string => {
  const { name, program } = info?.args ?? {};
  if (isTaskError(info, "unknown_user")) return `unable to find user ${name}: no matching entries in passwd file`;
  if (isTaskError(info, "unknown_group")) return `unable to find group ${name}: no matching entries in group file`;
  if (!isTaskError(info, "program_not_found") || program === undefined) return text;
  if (program.includes("/")) return `exec: "${program}": stat ${program}: no such file or directory`;
  return `exec: "${program}": executable file not found in $PATH`;
};
