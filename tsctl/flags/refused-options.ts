// Flags of Docker that would have no effect here. They are hidden, and refused with an explanation.
import { type Command, Option } from "commander";
import { fieldError } from "#base/errors.ts";

export type Refusal = {
  /** As commander writes them, such as "--runtime <name>". */
  readonly flags: readonly string[];
  readonly reason: string;
  /** Default: "Leave it out". */
  readonly remedy?: string;
  /** Values that are accepted, because they only name what tswarm always does. */
  readonly usual?: readonly string[];
};

export class RefusedOption extends Option {
  readonly usual: readonly string[];

  constructor(flags: string, usual: readonly string[]) {
    super(flags);
    this.usual = usual;
    this.hideHelp();
  }
}

/** Skips the flags that the command has already, such as those that have got a row in the table of settings. */
export const refusedOptions = (command: Command, ...refusals: readonly Refusal[]): Command => {
  for (const { flags, reason, remedy = "Leave it out", usual = [] } of refusals)
    for (const option of flags.map((names) => new RefusedOption(names, usual))) {
      if (command.options.some(({ long }) => long === option.long)) continue;
      command.addOption(option).on(`option:${option.name()}`, (value: string) => {
        if (!usual.includes(value)) throw fieldError("unsupported", option.long!, reason, remedy);
      });
    }
  return command;
};
