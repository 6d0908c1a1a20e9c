// The types of settings with one value.
import { PullPolicy } from "#proto/gen/types.ts";
import type { FlagReader } from "#specs/flags/amounts.ts";
import { formatCpus, formatDuration, formatSize, joinCommand, splitCommand } from "#specs/quantities.ts";
import * as stack from "#specs/stack/reader.ts";
import type { Scalar } from "./setting.ts";

type Amount = "duration" | "size" | "cpus" | "count" | "integer" | "ratio";

const amount = (
  kind: Amount,
  placeholder: string,
  fromStack: Scalar<number>["fromStack"],
  render: Scalar<number>["render"],
): Scalar<number> => ({
  shape: "scalar",
  placeholder,
  json: "integer",
  fromFlag: (read: FlagReader, flag, written) => read[kind](flag, written),
  fromStack,
  render,
});

/** Stored in milliseconds. */
export const duration: Scalar<number> = {
  ...amount("duration", "<duration>", stack.durationMs, formatDuration),
  json: "duration",
};
/** Stored in bytes. */
export const size = amount("size", "<size>", stack.sizeBytes, formatSize);
/** A size, or -1 for no limit. */
export const sizeOrUnlimited: Scalar<number> = {
  ...size,
  fromFlag: (read, flag, written) => (written === "-1" ? -1 : read.size(flag, written)),
  fromStack: (v) => (stack.text(v) === "-1" ? -1 : stack.sizeBytes(v)),
  render: (bytes) => (bytes === -1 ? "-1" : formatSize(bytes)),
};
/** Stored in billionths of a CPU. */
export const cpus = amount("cpus", "<cpus>", stack.nanoCpus, formatCpus);
export const count = amount("count", "<n>", (v) => stack.count(v, undefined), String);
/** A whole number that may be negative. */
export const integer = amount("integer", "<n>", stack.integer, String);
export const ratio: Scalar<number> = {
  ...amount("ratio", "<ratio>", (v) => stack.count(v, undefined, true), String),
  json: "number",
};

/** A flag with whole seconds and no unit. Stored in milliseconds. */
export const seconds: Scalar<number> = {
  shape: "scalar",
  placeholder: "<seconds>",
  fromFlag: ({ issues }, flag, written) => {
    if (/^\d+$/.test(written)) return Number(written) * 1_000;
    issues.push({ field: flag, reason: `"${written}" is not a whole number`, remedy: "Write the number of seconds" });
    return undefined;
  },
  fromStack: stack.durationMs,
  render: (ms) => String(ms / 1_000),
};

export const text = (placeholder: string): Scalar<string> => ({
  shape: "scalar",
  placeholder,
  json: "text",
  fromFlag: (_, __, written) => written,
  fromStack: stack.text,
  render: (value) => value,
});

/** @param others further words that stack files may contain */
export const choice = <T>(
  placeholder: string,
  choices: Readonly<Record<string, T>>,
  others: Readonly<Record<string, T>> = {},
): Scalar<T> => ({
  shape: "scalar",
  placeholder,
  choices: Object.keys(choices),
  json: choices,
  fromFlag: (read, flag, written) => read.choice(flag, written, choices),
  fromStack: (v) => stack.oneOf(v, choices, undefined, others),
  render: (value) => Object.keys(choices).find((word) => choices[word] === value) ?? "",
});

const { PULL_MISSING, PULL_ALWAYS, PULL_NEVER } = PullPolicy;

const policy = choice(
  "<policy>",
  { missing: PULL_MISSING, always: PULL_ALWAYS, never: PULL_NEVER },
  {
    if_not_present: PULL_MISSING,
    build: PULL_MISSING,
    refresh: PULL_MISSING,
    daily: PULL_MISSING,
    weekly: PULL_MISSING,
  },
);

/** The further values of docker compose, such as "every_12h", also pull an image if it is missing. */
export const pullPolicy: Scalar<PullPolicy> = {
  ...policy,
  fromStack: (v) => (/^every_(\d+[wdhms])+$/.test(stack.text(v)) ? PULL_MISSING : policy.fromStack(v)),
};

/** True or false. Commander has already converted the flag to a boolean. */
export const toggle: Scalar<boolean> = {
  shape: "scalar",
  placeholder: "",
  json: "flag",
  fromFlag: (_, __, written) => String(written) === "true",
  fromStack: stack.flag,
  render: String,
};

/** A command line, split and quoted as in a shell. */
export const command: Scalar<string[]> = {
  shape: "scalar",
  placeholder: "<command>",
  json: "texts",
  fromFlag: ({ issues }, flag, written) => {
    const words = splitCommand(written);
    if (words === undefined) issues.push({ field: flag, reason: "a quote is not closed", remedy: "Close it" });
    return words;
  },
  fromStack: stack.commandLine,
  render: joinCommand,
};

/** As in Docker's API, an entrypoint of one empty string removes the image's. An empty list keeps it. */
const orNone = (words: string[] | undefined): string[] | undefined => (words?.length === 0 ? [""] : words);

export const entrypoint: Scalar<string[]> = {
  ...command,
  fromFlag: (...given) => orNone(command.fromFlag(...given)),
  fromStack: (written) => orNone(command.fromStack(written)),
  render: (words) => (words.length === 1 && words[0] === "" ? "" : joinCommand(words)),
};
