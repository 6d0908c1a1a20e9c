import { shellWord } from "#base/text/shell-word.ts";
import { STACK_LABEL } from "./object-names.ts";

/** For a removed secret that a service of `stack` needs. Without the label, the stack's next deployment would be refused. */
export const recreateSecretCommand = (name: string, stack: string): string => {
  const label = name.startsWith(`${stack}_`) ? `--label ${shellWord(`${STACK_LABEL}=${stack}`)} ` : "";
  return `tsctl secret create ${label}${shellWord(name)} FILE`;
};
