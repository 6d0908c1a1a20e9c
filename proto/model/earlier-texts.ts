// Earlier versions have stored and sent statuses and events with only a text. This migration gives them the codes that clients
// ask for. The patterns are the formats of those versions, so they stay as they are when a message is reworded.

import type { ErrorInfo } from "#base/coded-text.ts";
import type { Event } from "#proto/gen/control.ts";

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

const CHANGE_FORMAT = /\b(image|replicas|role|availability): (\S+) -> ([^\s,]+)/g;

export const infoOfEarlierEvent = ({ type, action, reason }: Event): ErrorInfo | undefined => {
  const args: Record<string, string> = {};
  if (action === "die" && reason === "exit code 0") return { code: "completed", args };
  if (action === "health_status") return { code: reason === "healthy" ? "healthy" : "unhealthy", args };
  if (action !== "update" || (type !== "service" && type !== "node")) return undefined;
  for (const [, field, before, after] of reason.matchAll(CHANGE_FORMAT)) {
    const name = field === "role" ? "desiredrole" : field;
    Object.assign(args, { [`${name}.old`]: before, [`${name}.new`]: after });
  }
  return { code: "changed", args };
};
