// A whole command line that was written as one word is taken for the name of a program, and errors quote it. They reach viewers
// through tasks, events and findings, so they keep only what can be a path. Health checks and hooks may print a variable, whose
// name then stands for its value.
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

/** Shorter values, such as "true" or "8080", would match by chance. */
const SHORTEST_VALUE = 8;

/** The longest first, because a value may contain another one. */
const variablesOf = ({ health, postStart, preStop }: TaskStatus, spec: Task["spec"]): [string, string][] => {
  if (spec?.container === undefined || (!health?.results.length && postStart.length + preStop.length === 0)) return [];
  const { container } = spec;
  return [container, ...container.postStart, ...container.preStop]
    .flatMap(({ env }) => Object.entries(env))
    .filter(([name, value]) => value.length >= SHORTEST_VALUE && !name.includes(value))
    .sort(([, a], [, b]) => b.length - a.length);
};

/** The same object if there is nothing to hide. */
export const withoutArguments = (status: TaskStatus, spec: Task["spec"]): TaskStatus => {
  const lines = commandLinesOf(spec);
  const variables = variablesOf(status, spec);
  if (lines.length + variables.length === 0) return status;
  const hide = (text: string): string =>
    variables.reduce((rest, [name, value]) => rest.replaceAll(value, () => `$${name}`), lines.reduce(cut, text));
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
