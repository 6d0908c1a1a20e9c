import type { Command } from "commander";
import { refusedOptions } from "#tsctl/flags/refused-options.ts";

export const ONLY_WINDOWS = "it is for containers of Windows, and all nodes run Linux";

/** Adds Docker's flags for containers of Windows. They are hidden, and refused unless they ask for the default. */
export const windowsOptions = (command: Command): void => {
  refusedOptions(
    command,
    { flags: ["--isolation <isolation>"], reason: ONLY_WINDOWS, usual: ["default"] },
    { flags: ["--credential-spec <spec>"], reason: ONLY_WINDOWS },
  );
};
