// Commands that run in a container besides its program: after its start, and before it is stopped. Format of flags: a
// command line, or "command=chown app /data,user=root,workdir=/,env=A=b,privileged".
import { Hook } from "#proto/gen/types.ts";
import type { FlagReader } from "#specs/flags/amounts.ts";
import { joinFields, splitFields } from "#specs/flags/csv.ts";
import type { Issues } from "#specs/issues.ts";
import { joinCommand, splitCommand, splitPair } from "#specs/quantities.ts";
import { checkEnvironment, checkFolder } from "./container.ts";

/** The most hooks of a container at its start, and at its stop. Their results are in the replicated state. */
export const MOST_HOOKS = 10;

const LONG_FORM = /^command=/;

export const parseHook = ({ issues }: FlagReader, flag: string, written: string): Hook => {
  const hook = Hook.fromPartial({});
  const bad = (reason: string, remedy: string) => issues.push({ field: flag, reason, remedy });
  const fields = LONG_FORM.test(written) ? splitFields(written) : [`command=${written}`];
  for (const field of fields) {
    const [key, value] = splitPair(field);
    if (key === "command") {
      const words = splitCommand(value);
      if (words === undefined) bad(`a quote is not closed in "${value}"`, "Close it");
      hook.command = words ?? [];
    } else if (key === "user") hook.user = value;
    else if (key === "workdir") hook.dir = value;
    else if (key === "privileged") hook.privileged = !field.includes("=") || value === "true";
    else if (key === "env") {
      const [name, text] = splitPair(value);
      hook.env[name] = text;
    } else bad(`"${key}" is not supported in "${written}"`, "Use command, user, workdir, env and privileged");
  }
  return hook;
};

/** The inverse of `parseHook`. */
export const renderHook = ({ command, user, dir, env, privileged }: Hook): string => {
  const line = joinCommand(command);
  const more = [
    ...(user === "" ? [] : [`user=${user}`]),
    ...(dir === "" ? [] : [`workdir=${dir}`]),
    ...Object.entries(env).map((pair) => `env=${pair.join("=")}`),
    ...(privileged ? ["privileged"] : []),
  ];
  return more.length === 0 && !LONG_FORM.test(line) ? line : joinFields([`command=${line}`, ...more]);
};

export const checkHooks = (issues: Issues, at: string, hooks: readonly Hook[]): void => {
  issues.check(hooks.length <= MOST_HOOKS, at, `there are ${hooks.length} hooks`, `Use at most ${MOST_HOOKS}`);
  for (const [i, { command, dir, env }] of hooks.entries()) {
    const hasProgram = (command[0] ?? "") !== "";
    issues.check(hasProgram, `${at}[${i}].command`, "it is empty", "Specify the program to run");
    checkFolder(issues, `${at}[${i}].dir`, dir);
    checkEnvironment(issues, `${at}[${i}].env`, env);
  }
};
