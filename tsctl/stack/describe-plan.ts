import { Option } from "commander";
import { someOf } from "#base/text/some-of.ts";
import type { ReplacedTask, SpecChange, StackAction } from "#proto/gen/control.ts";
import { restrictionList } from "#proto/model/opening.ts";
import { withoutValues } from "#specs/spec-changes.ts";

/** The exit code of a plan that would change something. */
export const CHANGES = 1;

export type ValueOptions = { readonly showValues?: true };

export const showValuesOption = (): Option =>
  new Option("--show-values", "show the values of variables, commands and other settings that may contain passwords");

/** The action as it may be printed. Plans often end up in the logs of pipelines. */
export const shownAction = (action: StackAction, { showValues }: ValueOptions): StackAction =>
  showValues ? action : { ...action, changes: action.changes.map(withoutValues) };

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

export const describePlanned = (planned: StackAction, options: ValueOptions): string => {
  const { kind, name, action, changes, replacesTasks, replaced } = shownAction(planned, options);
  const effect = replacesTasks ? `, replaces its tasks${describeReplaced(replaced)}` : ", keeps its tasks";
  const isUpdate = kind === "service" && ["update", "recreate"].includes(action);
  return `${action} ${kind} ${name}${isUpdate ? effect : ""}\n${changes.map(describeChange).join("")}`;
};

export const describeRemovedRestrictions = (restrictions: readonly string[]): string =>
  restrictions.length === 0
    ? ""
    : `\nThis needs --allow-opening, because it removes ${restrictionList(restrictions)}.\n`;
