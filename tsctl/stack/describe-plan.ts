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
  const named = tasks.slice(0, MOST_TASKS).map(({ name, node }) => (node === "" ? name : `${name} on ${node}`));
  const more = tasks.length - named.length;
  return named.length === 0 ? "" : `: ${named.join(", ")}${more === 0 ? "" : ` and ${more} more`}`;
};

export const describePlanned = ({ kind, name, action, changes, replacesTasks, replaced }: StackAction): string => {
  const effect = replacesTasks ? `, replaces its tasks${describeReplaced(replaced)}` : ", keeps its tasks";
  const isUpdate = kind === "service" && ["update", "recreate"].includes(action);
  return `${action} ${kind} ${name}${isUpdate ? effect : ""}\n${changes.map(describeChange).join("")}`;
};
