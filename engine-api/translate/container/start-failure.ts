// Docker's words for a program that could not be started. Its command line chooses its exit code by them.

import type { ErrorInfo } from "#base/coded-text.ts";
import { taskErrorArgs } from "#proto/model/task-error.ts";

/** Returns `text` if Docker has no words for the reason. */
export const startFailureText = (text: string, info: ErrorInfo | undefined): string => {
  const user = taskErrorArgs(info, "unknown_user");
  if (user) return `unable to find user ${user.name}: no matching entries in passwd file`;
  const group = taskErrorArgs(info, "unknown_group");
  if (group) return `unable to find group ${group.name}: no matching entries in group file`;
  const program = taskErrorArgs(info, "program_not_found")?.program;
  if (program?.includes("/")) return `exec: "${program}": stat ${program}: no such file or directory`;
  return program ? `exec: "${program}": executable file not found in $PATH` : text;
};
