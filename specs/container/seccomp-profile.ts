// Seccomp profiles in Docker's format. It is that of the OCI runtime specification, with rules that only apply to some
// architectures, capabilities or kernels. The profile is part of a container's spec: the security option "seccomp={…}".
import { fieldError, type Problem, TswarmError } from "#base/errors.ts";

type Condition = { readonly arches: string[]; readonly caps: string[]; readonly minKernel: string };
/** A number with 64 bits. Those above 2^53 are raw JSON. */
export type Operand = number | RawJson;
type RawJson = { readonly rawJSON: string };
type Argument = { readonly index: number; readonly value: Operand; readonly valueTwo: Operand; readonly op: string };

export type ProfileRule = {
  readonly names: string[];
  readonly action: string;
  readonly errnoRet: number | undefined;
  readonly args: Argument[];
  readonly includes: Condition;
  readonly excludes: Condition;
};

export type SeccompProfile = {
  readonly defaultAction: string;
  readonly defaultErrnoRet: number | undefined;
  readonly architectures: string[];
  readonly archMap: { readonly architecture: string; readonly subArchitectures: string[] }[];
  readonly flags: string[];
  readonly syscalls: ProfileRule[];
};

/** The value of the last option for seccomp: "unconfined", "builtin" or a profile. Without such an option it is `fallback`. */
export const seccompSetting = (securityOpts: readonly string[], fallback = "builtin"): string =>
  securityOpts.map(seccompValue).findLast((value) => value !== undefined) ?? fallback;

/** Undefined for other security options. */
export const seccompValue = (option: string): string | undefined => /^seccomp[:=](.+)$/s.exec(option)?.[1];

/** Whether the value of a seccomp option is a profile, or the path of one in a flag. */
export const isOwnProfile = (value: string): boolean => value !== "builtin" && value !== "unconfined";

/** The security option for the text of a profile. JSON has no line breaks in strings, so this only removes the indentation. */
export const profileOption = (text: string): string => `seccomp=${text.replace(/\r?\n\s*/g, " ").trim()}`;

const ACTIONS = "KILL KILL_PROCESS KILL_THREAD TRAP ERRNO TRACE ALLOW LOG".split(" ").map((name) => `SCMP_ACT_${name}`);
const OPERATORS = "NE LT LE EQ GE GT MASKED_EQ".split(" ").map((name) => `SCMP_CMP_${name}`);
const FLAGS = "TSYNC LOG SPEC_ALLOW".split(" ").map((name) => `SECCOMP_FILTER_FLAG_${name}`);
const LAST_ARGUMENT = 5;
const LAST_ERRNO = 0xffff;

const { rawJSON, isRawJSON } = JSON as unknown as {
  rawJSON(text: string): RawJson;
  isRawJSON(value: unknown): value is RawJson;
};

const keepLargeNumbers = (_: string, value: unknown, { source = "" }: { source?: string } = {}): unknown => {
  const isLarge = /^\d{16,20}$/.test(source) && !Number.isSafeInteger(value) && BigInt(source) < 2n ** 64n;
  return isLarge ? rawJSON(source) : value;
};

const wrong = (reason: string, remedy = "Correct the profile"): TswarmError =>
  fieldError("invalid", "securityOpts", `invalid seccomp profile: ${reason}`, remedy);

/** Returns a function that reads a field. As in Docker, names ignore the case, and null is the same as no value. */
const fieldsOf = (value: unknown, at: string): ((name: string) => unknown) => {
  if (typeof value !== "object" || value === null || Array.isArray(value)) throw wrong(`${at} is not an object`);
  const fields = new Map(Object.entries(value).map(([name, field]) => [name.toLowerCase(), field]));
  return (name) => fields.get(name.toLowerCase()) ?? undefined;
};

const listOf = <T>(value: unknown, at: string, read: (item: unknown, at: string) => T): T[] => {
  if (value === undefined) return [];
  if (!Array.isArray(value)) throw wrong(`${at} is not a list`);
  return value.map((item, i) => read(item, `${at}[${i}]`));
};

const nameOf = (value: unknown, at: string): string => {
  if (typeof value === "string" && /^\w+$/.test(value)) return value;
  throw wrong(`${at} is not a name`);
};

const oneOf = (value: unknown, at: string, choices: readonly string[]): string => {
  if (typeof value === "string" && choices.includes(value)) return value;
  throw wrong(`${at} is missing or not supported`, `Use ${choices.join(", ")}`);
};

const numberOf = (value: unknown, at: string, most: number): number | undefined => {
  if (value === undefined) return undefined;
  if (typeof value === "number" && Number.isInteger(value) && value >= 0 && value <= most) return value;
  throw wrong(`${at} is out of range, or not a whole number`);
};

const argumentOf = (value: unknown, at: string): Argument => {
  const get = fieldsOf(value, at);
  const operand = (name: string): Operand => {
    const given = get(name);
    return isRawJSON(given) ? given : (numberOf(given, `${at}.${name}`, Number.MAX_SAFE_INTEGER) ?? 0);
  };
  return {
    index: numberOf(get("index"), `${at}.index`, LAST_ARGUMENT) ?? 0,
    value: operand("value"),
    valueTwo: operand("valueTwo"),
    op: oneOf(get("op"), `${at}.op`, OPERATORS),
  };
};

const conditionOf = (value: unknown, at: string): Condition => {
  const get = fieldsOf(value ?? {}, at);
  const minKernel = get("minKernel") ?? "";
  if (typeof minKernel !== "string" || !/^(\d+\.\d+)?$/.test(minKernel))
    throw wrong(`${at}.minKernel is not a version`, 'Write it like "4.8"');
  return {
    arches: listOf(get("arches"), `${at}.arches`, nameOf),
    caps: listOf(get("caps"), `${at}.caps`, nameOf),
    minKernel,
  };
};

const ruleOf = (value: unknown, at: string): ProfileRule => {
  const get = fieldsOf(value, at);
  const names = listOf(get("names"), `${at}.names`, nameOf);
  // Profiles from before Docker 1.13 have one name in each rule.
  const name = get("name") ?? "";
  if (name !== "" && names.length > 0) throw wrong(`${at} has two lists of system calls, use either 'name' or 'names'`);
  return {
    names: name === "" ? names : [nameOf(name, `${at}.name`)],
    action: oneOf(get("action"), `${at}.action`, ACTIONS),
    errnoRet: numberOf(get("errnoRet"), `${at}.errnoRet`, LAST_ERRNO),
    args: listOf(get("args"), `${at}.args`, argumentOf),
    includes: conditionOf(get("includes"), `${at}.includes`),
    excludes: conditionOf(get("excludes"), `${at}.excludes`),
  };
};

const familyOf = (value: unknown, at: string): SeccompProfile["archMap"][number] => {
  const get = fieldsOf(value, at);
  return {
    architecture: nameOf(get("architecture"), `${at}.architecture`),
    subArchitectures: listOf(get("subArchitectures"), `${at}.subArchitectures`, nameOf),
  };
};

const parseJson = (text: string): unknown => {
  try {
    return JSON.parse(text, keepLargeNumbers);
  } catch {
    throw wrong("it is not JSON", "Pass the content of the profile, not its path");
  }
};

/** Returns undefined for a profile without an action and rules, which means no filter. Throws `invalid`. */
export const parseSeccompProfile = (text: string): SeccompProfile | undefined => {
  const get = fieldsOf(parseJson(text), "it");
  const syscalls = listOf(get("syscalls"), "syscalls", ruleOf);
  if (!get("defaultAction") && syscalls.length === 0) return undefined;
  if (get("listenerPath")) throw wrong("listenerPath is not supported", "Leave it out");
  const architectures = listOf(get("architectures"), "architectures", nameOf);
  const archMap = listOf(get("archMap"), "archMap", familyOf);
  if (architectures.length > 0 && archMap.length > 0)
    throw wrong("it has two lists of architectures, use either 'architectures' or 'archMap'");
  return {
    defaultAction: oneOf(get("defaultAction"), "defaultAction", ACTIONS),
    defaultErrnoRet: numberOf(get("defaultErrnoRet"), "defaultErrnoRet", LAST_ERRNO),
    architectures,
    archMap,
    flags: listOf(get("flags"), "flags", (flag, at) => oneOf(flag, at, FLAGS)),
    syscalls,
  };
};

/** Why a profile is invalid. Undefined if it is valid. */
export const profileProblem = (text: string): Problem | undefined => {
  try {
    parseSeccompProfile(text);
    return undefined;
  } catch (error) {
    if (error instanceof TswarmError) return error.issues[0];
    throw error;
  }
};
