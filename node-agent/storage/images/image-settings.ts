// Changes the settings of an image by instructions of a Dockerfile, as `docker commit --change` does.
import { posix } from "node:path";
import { DockerfileParser, type Healthcheck, type PropertyInstruction } from "dockerfile-ast";
import { attempt } from "#base/attempt.ts";
import { fieldError } from "#base/errors.ts";
import { parseDuration } from "#specs/quantities.ts";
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
  readonly OnBuild?: readonly string[];
};

const REMEDY = "Write it as in a Dockerfile";

/** Thirty variables that each contain the former one twice would fill the memory. */
const MAX_EXPANDED_LENGTH = 1 << 20;

/** Replaces $NAME, ${NAME}, ${NAME:-default} and ${NAME:+other}. Throws `invalid` if the result is too long. */
export const expandVariables = (text: string, lookUp: (name: string) => string | undefined): string => {
  let length = 0;
  return text.replace(
    /\\(.)|\$(?:(\w+)|\{(\w+)(?::([-+])([^}]*))?\})/g,
    (_, escaped?: string, short?: string, long?: string, operator?: string, word = "") => {
      if (escaped !== undefined) return escaped === "$" ? "$" : `\\${escaped}`;
      const name = short ?? long!;
      const value = lookUp(name) ?? "";
      length += value.length;
      if (length > MAX_EXPANDED_LENGTH)
        throw fieldError(
          "invalid",
          name,
          `the text has more than ${MAX_EXPANDED_LENGTH} characters with it`,
          "Write less",
        );
      if (operator === "+") return value === "" ? "" : word;
      return value === "" && operator === "-" ? word : value;
    },
  );
};

/** Replaces the variable where it is, or adds it. */
const withVariable = (env: readonly string[], name: string, value: string): readonly string[] => {
  const line = `${name}=${value}`;
  const isPresent = env.some((other) => other.startsWith(`${name}=`));
  return isPresent ? env.map((other) => (other.startsWith(`${name}=`) ? line : other)) : [...env, line];
};

/** A JSON array, or a text for the shell. */
const commandOf = (text: string): readonly string[] => {
  const parsed: unknown = attempt(() => JSON.parse(text));
  if (Array.isArray(parsed) && parsed.every((word) => typeof word === "string")) return parsed;
  return ["/bin/sh", "-c", text];
};

/** The words of "a b", or of a JSON array. */
const wordsOf = (text: string): readonly string[] => (text.startsWith("[") ? commandOf(text) : text.split(/\s+/));

const HEALTH_FIELDS: ReadonlyMap<string, string> = new Map([
  ["interval", "Interval"],
  ["timeout", "Timeout"],
  ["start-period", "StartPeriod"],
  ["start-interval", "StartInterval"],
  ["retries", "Retries"],
]);

const healthCheckOf = (instruction: Healthcheck): Readonly<Record<string, unknown>> => {
  const settings: Record<string, unknown> = {};
  for (const flag of instruction.getFlags()) {
    const [name, value] = [flag.getName(), flag.getValue() ?? ""];
    const field = HEALTH_FIELDS.get(name);
    const number = name === "retries" ? Number(value) : parseDuration(value);
    if (field === undefined || number === undefined || Number.isNaN(number))
      throw fieldError("invalid", "HEALTHCHECK", `the flag ${flag} is wrong`, REMEDY);
    // Docker stores nanoseconds.
    settings[field] = name === "retries" ? number : number * 1e6;
  }
  const text = instruction.getArgumentsContent() ?? "";
  const command = /^CMD\s+(.*)$/is.exec(text)?.[1];
  if (command === undefined && text.toUpperCase() !== "NONE")
    throw fieldError(
      "invalid",
      "HEALTHCHECK",
      "it has no command",
      "Write HEALTHCHECK CMD COMMAND, or HEALTHCHECK NONE",
    );
  if (command === undefined) return { Test: ["NONE"] };
  return { ...settings, Test: command.startsWith("[") ? ["CMD", ...commandOf(command)] : ["CMD-SHELL", command] };
};

const keysOf = (names: readonly string[]): Readonly<Record<string, object>> =>
  Object.fromEntries(names.map((name) => [name, {}]));

/** Returns the changed settings. Throws `invalid` for other instructions and for wrong ones. */
export const changeSettings = (before: ImageSettings, instructions: readonly string[]): ImageSettings => {
  const settings = { ...before };
  let hasCommand = false;
  for (const text of instructions) {
    const [instruction, ...more] = DockerfileParser.parse(text).getInstructions();
    const keyword = instruction?.getKeyword() ?? "";
    const raw = instruction?.getArgumentsContent() ?? "";
    if (raw === "" || more.length > 0)
      throw fieldError("invalid", "changes", `"${text}" is not an instruction with arguments`, REMEDY);
    const expand = (value: string): string =>
      expandVariables(value, (name) =>
        settings.Env?.find((line) => line.startsWith(`${name}=`))?.slice(name.length + 1),
      );
    const value = expand(raw);
    const properties = (): [string, string][] =>
      (instruction as PropertyInstruction)
        .getProperties()
        .map((property) => [property.getName(), expand(property.getValue() ?? "")]);
    hasCommand ||= keyword === "CMD";
    // The former command was meant for another program.
    if (keyword === "ENTRYPOINT" && !hasCommand) settings.Cmd = null;
    if (keyword === "ENV")
      for (const [name, text] of properties()) settings.Env = withVariable(settings.Env ?? [], name, text);
    else if (keyword === "LABEL") settings.Labels = { ...settings.Labels, ...Object.fromEntries(properties()) };
    else if (keyword === "CMD") settings.Cmd = commandOf(raw);
    else if (keyword === "ENTRYPOINT") settings.Entrypoint = commandOf(raw);
    else if (keyword === "USER") settings.User = value;
    else if (keyword === "WORKDIR") settings.WorkingDir = posix.resolve("/", settings.WorkingDir ?? "", value);
    else if (keyword === "STOPSIGNAL") settings.StopSignal = value;
    else if (keyword === "ONBUILD") settings.OnBuild = [...(settings.OnBuild ?? []), raw];
    else if (keyword === "HEALTHCHECK") settings.Healthcheck = healthCheckOf(instruction as Healthcheck);
    else if (keyword === "EXPOSE")
      settings.ExposedPorts = { ...settings.ExposedPorts, ...exposedPorts(wordsOf(value)) };
    else if (keyword === "VOLUME") settings.Volumes = { ...settings.Volumes, ...keysOf(wordsOf(value)) };
    else
      throw fieldError(
        "invalid",
        "changes",
        `${keyword} is not a valid change command`,
        "Use a Dockerfile and `tsctl build`",
      );
  }
  return settings;
};
