// A whole command line that was written as one word is taken for the name of a program, and errors quote it. They reach viewers
// through tasks, events and findings, so they keep only what can be a path.
import type { CommandResult, ErrorInfo, Task, TaskStatus } from "#proto/gen/types.ts";

const PATH = /^[\p{L}\p{N}_./+-]*/u;
/** So many characters after the path tell the line from a mere mention of the program. */
const RECOGNISED = 4;

const commandLinesOf = (spec: Task["spec"]): string[] => {
  if (spec?.container === undefined) return [];
  const { command, args, health, postStart, preStop } = spec.container;
  const ofHooks = [...postStart, ...preStop].map((hook) => hook.command[0]);
  const programs = [command[0] || args[0], health?.test[0] === "CMD" ? health.test[1] : undefined, ...ofHooks];
  return programs.flatMap((word = "") => (/\w/.test(word.replace(PATH, "")) ? word : []));
};

const cut = (text: string, line: string): string => {
  const [program] = PATH.exec(line)!;
  if (text.includes(line)) return text.replaceAll(line, `${program} …`);
  // A long text ends in the middle of the line.
  const at = text.indexOf(line.slice(0, program.length + RECOGNISED));
  return at < 0 ? text : `${text.slice(0, at)}${program} …`;
};

/** The same object if the spec has no such word. */
export const withoutArguments = (status: TaskStatus, spec: Task["spec"]): TaskStatus => {
  const lines = commandLinesOf(spec);
  if (lines.length === 0) return status;
  const hide = (text: string): string => lines.reduce(cut, text);
  const inInfo = (info: ErrorInfo | undefined): ErrorInfo | undefined =>
    info?.args.program ? { ...info, args: { ...info.args, program: hide(info.args.program) } } : info;
  const inResult = (result: CommandResult): CommandResult => ({ ...result, output: hide(result.output) });
  return {
    ...status,
    error: hide(status.error),
    errorInfo: inInfo(status.errorInfo),
    restartReason: hide(status.restartReason),
    restartInfo: inInfo(status.restartInfo),
    health: status.health && { ...status.health, results: status.health.results.map(inResult) },
    postStart: status.postStart.map(inResult),
    preStop: status.preStop.map(inResult),
  };
};
