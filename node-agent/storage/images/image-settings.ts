// Changes the settings of an image by instructions of a Dockerfile, for builds and for `commit --change`.
import { posix } from "node:path";
import { fieldError } from "#base/errors.ts";
import { parseSignal } from "#base/signal.ts";
import { expandWord, type LookUp } from "#specs/dockerfile/expand.ts";
import {
  type Instruction,
  jsonWords,
  parseDockerfile,
  quotedWords,
  splitWords,
  withHeredocs,
  wordsOf,
  wrongLine,
} from "#specs/dockerfile/parse.ts";
import { parseDuration, splitPair } from "#specs/quantities.ts";
import { exposedPorts } from "./exposed-ports.ts";

/** The field "config" of an image's configuration (config.md of the image-spec), with Docker's additions. */
export type ImageSettings = {
  readonly User?: string;
  readonly ExposedPorts?: Readonly<Record<string, object>>;
  readonly Env?: readonly string[];
  readonly Entrypoint?: readonly string[] | null;
  readonly Cmd?: readonly string[] | null;
  readonly Volumes?: Readonly<Record<string, object>>;
  readonly WorkingDir?: string;
  readonly Labels?: Readonly<Record<string, string>>;
  readonly StopSignal?: string;
  readonly Healthcheck?: Readonly<Record<string, unknown>>;
  readonly OnBuild?: readonly string[] | null;
  readonly Shell?: readonly string[];
};

/** Replaces the variable where it is, or adds it. */
const withVariable = (env: readonly string[], [name, value]: readonly [string, string]): readonly string[] => {
  const at = env.findIndex((line) => splitPair(line)[0] === name);
  return env.toSpliced(at < 0 ? env.length : at, 1, `${name}=${value}`);
};

/** The command that runs a text with the image's shell. */
export const inShell = ({ Shell: shell }: ImageSettings, text: string): string[] => [
  ...(shell?.length ? [shell].flat() : ["/bin/sh", "-c"]),
  text,
];

/** The names and values of ENV or LABEL. */
export const pairsOf = (instruction: Instruction, lookUp: LookUp): [string, string][] => {
  const { keyword, rest, line, escapeCharacter } = instruction;
  const words = quotedWords(instruction);
  const expand = ([name, value]: readonly [string, string]): [string, string] => {
    if (name === "") throw wrongLine(line, `${keyword} names can not be blank`);
    return [expandWord(name, lookUp, escapeCharacter), expandWord(value, lookUp, escapeCharacter)];
  };
  if (!words[0]!.includes("=")) {
    const [name] = splitWords(rest);
    if (name === rest) throw wrongLine(line, `${keyword} must have two arguments`, `Write ${keyword} ${name}=VALUE`);
    return [expand([name!, rest.slice(name!.length).trim()])];
  }
  const wrong = words.find((word) => !word.includes("="));
  if (wrong !== undefined) throw wrongLine(line, `can't find = in "${wrong}"`, "Put values with spaces in quotes");
  return words.map((word) => expand(splitPair(word)));
};

const HEALTH_FIELDS: Readonly<Record<string, string>> = {
  interval: "Interval",
  timeout: "Timeout",
  "start-period": "StartPeriod",
  "start-interval": "StartInterval",
  retries: "Retries",
};

const healthCheckOf = ({ flags, rest, line }: Instruction): Readonly<Record<string, unknown>> => {
  if (rest.toUpperCase() === "NONE") return { Test: ["NONE"] };
  const command = /^CMD\s+(.+)$/is.exec(rest)?.[1] ?? "[]";
  const words = jsonWords(command, line);
  if (words?.length === 0)
    throw wrongLine(line, "HEALTHCHECK has no command", "Write HEALTHCHECK CMD COMMAND, or HEALTHCHECK NONE");
  const settings: Record<string, unknown> = { Test: words ? ["CMD", ...words] : ["CMD-SHELL", command] };
  for (const [name, value] of flags) {
    // Docker stores nanoseconds.
    const number = name === "retries" ? Number(/^\d{1,9}$/.exec(value)?.[0]) : Number(parseDuration(value)) * 1e6;
    if (!(number < 2 ** 63))
      throw wrongLine(line, `HEALTHCHECK has --${name}=${value}`, `Write it like ${name === "retries" ? 3 : "30s"}`);
    if (number > 0) settings[HEALTH_FIELDS[name]!] = number;
  }
  return settings;
};

/**
 * Returns the settings that an instruction changes. Undefined if it is not one about settings. Throws `invalid`.
 * @param hasOwnCommand an earlier instruction has set CMD. Otherwise that is meant for the former entrypoint
 */
export const settingsChange = (
  before: ImageSettings,
  instruction: Instruction,
  lookUp: LookUp,
  hasOwnCommand: boolean,
): ImageSettings | undefined => {
  const { keyword, rest, line, escapeCharacter } = instruction;
  const expand = (word: string): string => expandWord(word, lookUp, escapeCharacter);
  const command = (): string[] => jsonWords(rest, line) ?? inShell(before, rest);
  switch (keyword) {
    case "ENV":
      return { Env: pairsOf(instruction, lookUp).reduce(withVariable, before.Env ?? []) };
    case "LABEL":
      return { Labels: { ...before.Labels, ...Object.fromEntries(pairsOf(instruction, lookUp)) } };
    case "CMD":
      return { Cmd: command() };
    case "ENTRYPOINT":
      return { Entrypoint: command(), ...(!hasOwnCommand && { Cmd: null }) };
    case "USER":
      return { User: expand(rest) };
    case "WORKDIR":
      return { WorkingDir: posix.resolve("/", before.WorkingDir ?? "", expand(rest)) };
    case "ONBUILD":
      return { OnBuild: [...(before.OnBuild ?? []), withHeredocs(instruction)] };
    case "HEALTHCHECK":
      return { Healthcheck: healthCheckOf(instruction) };
    case "EXPOSE":
      return {
        ExposedPorts: { ...before.ExposedPorts, ...exposedPorts(splitWords(rest).map(expand).flatMap(splitWords)) },
      };
    case "VOLUME": {
      const paths = wordsOf(instruction).map((word) => expand(word.trim()));
      if (paths.includes("")) throw wrongLine(line, "VOLUME specified can not be an empty string");
      return { Volumes: { ...before.Volumes, ...Object.fromEntries(paths.map((path) => [path, {}])) } };
    }
    case "STOPSIGNAL":
      if (parseSignal(expand(rest)) !== undefined) return { StopSignal: expand(rest) };
      throw wrongLine(line, `invalid signal: ${expand(rest)}`, "Write it like SIGTERM");
    case "SHELL": {
      const words = jsonWords(rest, line);
      if (words?.length) return { Shell: words };
      throw wrongLine(line, "SHELL requires the arguments to be in JSON form", 'Write it like ["/bin/bash", "-c"]');
    }
    default:
      return undefined;
  }
};

/** Returns the changed settings. Throws `invalid` for other instructions and for wrong ones. */
export const changeSettings = (before: ImageSettings, texts: readonly string[]): ImageSettings => {
  let settings = before;
  let hasOwnCommand = false;
  for (const text of texts) {
    const [instruction, ...more] = parseDockerfile(text);
    if (instruction === undefined || more.length > 0)
      throw fieldError("invalid", "changes", `"${text}" is not one instruction`, "Write it as in a Dockerfile");
    const variables = new Map(settings.Env?.map(splitPair));
    const change = settingsChange(settings, instruction, (name) => variables.get(name), hasOwnCommand);
    if (change === undefined) {
      const reason = `${instruction.keyword} is not a valid change command`;
      throw fieldError("invalid", "changes", reason, "Use a Dockerfile and `tsctl build`");
    }
    hasOwnCommand ||= instruction.keyword === "CMD";
    settings = { ...settings, ...change };
  }
  return settings;
};
