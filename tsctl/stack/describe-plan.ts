import { someOf } from "#base/text/some-of.ts";
import type { ReplacedTask, SpecChange, StackAction } from "#proto/gen/control.ts";

/** The exit code of a plan that would change something. */
export const CHANGES = 1;

const describeChange = ({ field, before, after }: SpecChange): string => {
  if (before === "") return `  ${field}: add ${after}\n`;
  return after === "" ? `  ${field}: remove ${before}\n` : `  ${field}: ${before} -> ${after}\n`;
};

/** A plan names at most this many tasks of a service. */
const MOST_TASKS = 10;

const describeReplaced = (tasks: readonly ReplacedTask[]): string => {
  const names = tasks.map(({ name, node }) => (node === "" ? name : `${name} on ${node}`));
  return names.length === 0 ? "" : `: ${someOf(names, MOST_TASKS)}`;
};

export const describePlanned = ({ kind, name, action, changes, replacesTasks, replaced }: StackAction): string => {
  const effect = replacesTasks ? `, replaces its tasks${describeReplaced(replaced)}` : ", keeps its tasks";
  const isUpdate = kind === "service" && ["update", "recreate"].includes(action);
  return `${action} ${kind} ${name}${isUpdate ? effect : ""}\n${changes.map(describeChange).join("")}`;
};
