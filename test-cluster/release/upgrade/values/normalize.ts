// Turns the output of a command into values that are equal in two clusters of the same build.
import { parse as parseYaml } from "yaml";
import type { Mode } from "#test-cluster/release/upgrade/values/script.ts";

/** Texts that differ between clusters, such as ids, with their placeholders, in the order of replacement. */
export type Names = readonly (readonly [text: string, placeholder: string])[];

const SHORT_ID = 12;

/** An id has two lengths. Docker's API also writes that of a container in hexadecimal. */
const formsOf = (text: string, name: string): Names => {
  if (!/^[a-z0-9]{25}$/.test(text)) return [[text, `<${name}>`]];
  const hex = Buffer.from(text).toString("hex").padEnd(64, "0");
  return [
    [text, `<${name}>`],
    [text.slice(0, SHORT_ID), `<${name}, short>`],
    [hex, `<${name}, hex>`],
    [hex.slice(0, SHORT_ID), `<${name}, short hex>`],
  ];
};

/** Reads lines of the form `TEXT NAME`. A text keeps its first name. A name can contain texts of earlier lines. */
export const parseNames = (lines: readonly string[]): Names => {
  const names = new Map<string, string>();
  for (const line of lines) {
    const [, text, name] = /^(\S+) (.+)$/.exec(line) ?? [];
    if (text !== undefined && !names.has(text)) names.set(text, name!);
  }
  return [...names].reverse().flatMap(([text, name]) => formsOf(text, name));
};

/** Go's zero time, which means "never", stays. */
const PATTERNS: readonly (readonly [RegExp, string])[] = [
  [/\b2\d{3}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z/g, "<time>"],
  [/\b(less than a second|about an? (minute|hour)|\d+ (second|minute|hour|day)s?)\b/gi, "<duration>"],
  [/(?<=\(pid |^\/proc\/)\d+/g, "<pid>"],
  [/(?<=tswarm-ca-)[0-9a-f]{16}/g, "<random>"],
];

/** Keys that have the version of a build. */
const BUILD_VERSION = /^(engine)?version$/i;
/** Keys whose numbers depend on the moment or on the build. 0 stays, because it means "none". */
const CHANGING_NUMBER = /^((agent|manager)?pid|(cluster)?version|index)$/i;
/** Keys of times since 1970. Their number of digits shows the unit. */
const TIMESTAMP = /^(time|timeNano|certificateShown|runningSince|observedSince)$/;

const replaceTexts = (text: string, names: Names): string => {
  let result = text;
  for (const [pattern, placeholder] of [...names, ...PATTERNS]) result = result.replaceAll(pattern, placeholder);
  return result;
};

export const isObject = (value: unknown): value is Record<string, unknown> =>
  typeof value === "object" && value !== null && !Array.isArray(value);

const mask = (value: unknown, key: string, names: Names): unknown => {
  // What a node keeps for itself depends on the memory of the machine.
  if (key === "Free" && typeof value === "string") return value.replace(/[\d.]+[KMGT]iB/, "<memory>");
  // The kernel chooses it at random.
  if (key === "linkMac" && typeof value === "string") return value.replaceAll(/[0-9a-f]/g, "x");
  if (typeof value === "string")
    return BUILD_VERSION.test(key) && /^\d+\.\d+\.\d+/.test(value) ? "<version>" : replaceTexts(value, names);
  if (Array.isArray(value)) return value.map((item) => mask(item, key, names));
  if (isObject(value))
    return Object.fromEntries(Object.entries(value).map(([k, v]) => [replaceTexts(k, names), mask(v, k, names)]));
  if (typeof value !== "number" || value <= 0) return value;
  if (CHANGING_NUMBER.test(key)) return "<number>";
  return TIMESTAMP.test(key) ? `<time of ${String(Math.trunc(value)).length} digits>` : value;
};

/** Only objects and lists count as JSON, so that `"3"` and `3` from a template differ. */
const parseJson = (text: string): unknown => {
  try {
    return /^[[{]/.test(text) ? JSON.parse(text) : undefined;
  } catch {
    return undefined;
  }
};

/** Returns the documents of an output: one that spans several lines, or one for each line. */
export const normalize = (stdout: string, mode: Mode, names: Names): unknown[] => {
  if (mode === "do" || stdout === "") return [];
  const whole = mode === "yaml" ? parseYaml(stdout) : parseJson(stdout);
  const lines = stdout.replace(/\n$/, "").split("\n");
  const documents = whole === undefined ? lines.map((line) => parseJson(line) ?? line) : [whole];
  const masked = documents.map((document) => mask(document, "", names));
  return mode === "unordered" ? masked.sort((a, b) => JSON.stringify(a).localeCompare(JSON.stringify(b))) : masked;
};
