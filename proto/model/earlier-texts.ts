// Only for the migrations of the control plane and of the agent. 0.1.0 has stored statuses with only a text, and this finds
// their codes. The patterns are the formats of that release, so they stay as they are when a message is reworded.

import type { ErrorInfo } from "#base/coded-text.ts";

/** The named groups are the arguments. */
const STATUS_FORMATS: Readonly<Record<string, RegExp>> = {
  out_of_memory: /^task: out of memory \(exit (?<exitCode>\d+)\)$/,
  program_not_found:
    /^(?:failed to create container|container can't be created): executable file `(?<program>.*)` not found/,
  unknown_user: /^user: the image has no user "(?<name>.*)"\. Use a name of/,
  unknown_group: /^(?:user|groups): the image has no group "(?<name>.*)"\. Use a name of/,
};

export const infoOfEarlierStatus = (error = ""): ErrorInfo | undefined => {
  if (error === "") return undefined;
  for (const [code, format] of Object.entries(STATUS_FORMATS)) {
    const found = format.exec(error);
    if (found !== null) return { code, args: { ...found.groups } };
  }
  return undefined;
};
