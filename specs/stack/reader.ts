// Reads values of a stack file. If a value is invalid, each function notes an issue and returns an empty value, so that
// one pass finds all problems of a file.

import type { Issue, Problem } from "#base/errors.ts";
import { ownValue } from "#base/own-value.ts";
import {
  parseCpus,
  parseDuration,
  parseInteger,
  parseRate,
  parseSize,
  splitCommand,
  splitPair,
} from "#specs/quantities.ts";
import { Budget } from "#specs/stack/budget.ts";
import { closestName } from "#specs/stack/closest.ts";
import type { Unset } from "#specs/stack/interpolate.ts";
import type { Keys } from "#specs/stack/key-set.ts";
import type { Child } from "#specs/stack/node.ts";
import { placeText } from "#specs/stack/place.ts";

/** The results of reading a file, besides its values. */
export type Findings = {
  readonly budget: Budget;
  /** By path. Only the first problem of each value is kept, because it usually causes the others. */
  readonly issues: Map<string, { readonly file: string; readonly line: number; readonly issue: Issue }>;
  /** Keys that have no effect. */
  readonly ignored: Set<string>;
  /** The mappings that contain unknown keys without a similar known one. */
  readonly refusedIn: Set<Keys<string>>;
  /** The first use of each variable that is not set, by its name. */
  readonly unset: Map<string, Issue>;
  /** Where the user sets variables. */
  readonly envFile: string;
  /** Other warnings. */
  readonly warnings: Set<string>;
};

export const noFindings = (envFile = ".env"): Findings => ({
  budget: new Budget(),
  issues: new Map(),
  ignored: new Set(),
  refusedIn: new Set(),
  unset: new Map(),
  envFile,
  warnings: new Set(),
});

export type Value = Child & { readonly path: string; readonly found: Findings };

/** Further problems are not collected. */
export const MAX_FOUND = 100;

const fieldOf = (value: Value): string => (value.path === "" ? placeText(value) : `${value.path}, ${placeText(value)}`);

export const addUnset = (at: Value, { name, ...problem }: Unset): void => {
  at.found.unset.getOrInsert(name, { field: fieldOf(at), ...problem });
};

/** Adds an issue for the value. If it has variables that are not set, they are its only problem. */
export const addIssue = (value: Value, reason: string, remedy: string): void => {
  const { path, file, line, node, found } = value;
  if (node.kind === "text" && node.unset) for (const variable of node.unset) addUnset(value, variable);
  else if (!found.issues.has(path) && found.issues.size < MAX_FOUND)
    found.issues.set(path, { file, line, issue: { field: fieldOf(value), reason, remedy } });
};

/** The item that a parser has made of a value, with its place. For a problem, adds an issue and returns none. */
export const placedItem = <T extends object>(at: Value, parsed: T | Problem): { item: T; at: Value }[] => {
  if (!("reason" in parsed)) return [{ item: parsed, at }];
  addIssue(at, parsed.reason, parsed.remedy);
  return [];
};

/** The place of a missing key of `value`, for issues. It has the line of `value`. */
export const missing = (v: Value, key: string): Value => ({ ...v, path: `${v.path}.${key}` });

const childPath = (parent: string, key: string | number): string => {
  if (typeof key === "number") return `${parent}[${key}]`;
  return parent === "" ? key : `${parent}.${key}`;
};

const child = (value: Value, key: string | number, at: Child): Value => ({
  ...at,
  path: childPath(value.path, key),
  found: value.found,
});

/** The value of one key. Undefined if the key is missing, or `value` is no mapping. */
export const valueAt = (value: Value | undefined, key: string): Value | undefined => {
  const at = value?.node.kind === "mapping" ? value.node.entries.get(key) : undefined;
  return at && child(value!, key, at);
};

const isRemoved = ({ node }: Child): boolean => node.tag === "!reset";

/** Whether the key is missing or has no value. */
export const isNothing = (v: Value | undefined): v is undefined =>
  v === undefined || isRemoved(v) || (v.node.kind === "text" && v.node.isNull);

/** Whether the key has no value or only spaces, as from an empty variable. */
export const isBlank = ({ node }: Value): boolean => node.kind === "text" && (node.isNull || node.text.trim() === "");

/** Whether there is no value, or an empty list or mapping. */
export const isEmpty = (value: Value | undefined): boolean =>
  isNothing(value) ||
  (value.node.kind === "list" && value.node.items.length === 0) ||
  (value.node.kind === "mapping" && value.node.entries.size === 0);

/** Describes a value for messages. It quotes no text, which may contain a password. */
const describe = ({ node }: Value): string => (node.kind === "text" ? "a string" : `a ${node.kind}`);

/** The entries of a mapping whose keys are chosen by the user. Empty if the mapping is missing. */
export const entries = (value: Value | undefined): [string, Value][] => {
  if (isNothing(value)) return [];
  if (value.node.kind === "mapping")
    return [...value.node.entries].flatMap(([key, at]) => (isRemoved(at) ? [] : [[key, child(value, key, at)]]));
  addIssue(value, `is ${describe(value)}, not a mapping`, "Write it as `key: value` lines");
  return [];
};

const refuse = (value: Value, key: string, keys: Keys<string>): void => {
  if (value.found.issues.size >= MAX_FOUND) return;
  const remedy = ownValue(keys.refused, key);
  if (remedy !== undefined) {
    addIssue(value, "is not supported", remedy);
    return;
  }
  const known = Object.keys(keys.supported);
  const meant = known.find((name) => name === `${key}_mode`) ?? closestName(key, known);
  if (meant === undefined) value.found.refusedIn.add(keys);
  addIssue(value, "is unknown", meant === undefined ? "Correct or remove it" : `Write ${meant}, or remove it`);
};

/** Whether the Compose Specification has the key, but not tswarm. */
const isUnsupported = (key: string, { ignored = [], refused = {} }: Keys<string>): boolean =>
  ignored.includes(key) || Object.hasOwn(refused, key);

/**
 * The supported keys of a mapping. Other keys are refused or ignored, depending on `keys`. Keys with `x-` are skipped,
 * and unsupported ones without a value.
 */
export const fields = <K extends string>(mapping: Value | undefined, keys: Keys<K>): Partial<Record<K, Value>> => {
  const found: Partial<Record<K, Value>> = {};
  for (const [key, value] of entries(mapping)) {
    if (Object.hasOwn(keys.supported, key)) found[key as K] = value;
    else if (key.startsWith("x-") || ((isEmpty(value) || isBlank(value)) && isUnsupported(key, keys))) continue;
    else if (keys.ignored?.includes(key)) value.found.ignored.add(key);
    else refuse(value, key, keys);
  }
  return found;
};

/** The items of a list. An item without a value, such as `~`, is read as a string. */
export const items = (value: Value | undefined): Value[] => {
  if (isNothing(value)) return [];
  if (value.node.kind === "list")
    return value.node.items.flatMap((at, i) => {
      if (isRemoved(at)) return [];
      return [child(value, i, at.node.kind === "text" ? { ...at, node: { ...at.node, isNull: false } } : at)];
    });
  addIssue(value, `is ${describe(value)}, not a list`, "Write it as `- item` lines");
  return [];
};

/**
 * A string as it is written in the file. Values such as 0755, 1.10 and yes are not converted.
 */
export const text = (value: Value | undefined): string => {
  if (isNothing(value)) return "";
  if (value.node.kind !== "text") {
    addIssue(value, `is a ${value.node.kind}, not a string`, "Write a single value");
    return "";
  }
  const { text: written, problem, unset = [] } = value.node;
  if (problem !== undefined) addIssue(value, problem.reason, problem.remedy);
  for (const variable of unset) addUnset(value, variable);
  return written;
};

export const texts = (v: Value | undefined): string[] => items(v).map(text);

/** A single string, or the items of a list. */
export const textOrItems = (v: Value | undefined): Value[] =>
  v?.node.kind === "text" && !isNothing(v) ? [v] : items(v);

export const textOrList = (v: Value | undefined): string[] => textOrItems(v).map(text);

/** The boolean values of YAML 1.1. */
export const FLAGS: Readonly<Record<string, boolean>> = {
  true: true,
  yes: true,
  y: true,
  on: true,
  false: false,
  no: false,
  n: false,
  off: false,
};

/** The text of a number, boolean or address. Compose refuses an empty one, which would remove a limit. Extensions have their own rules. */
export const filledText = (value: Value | undefined): string => {
  const written = text(value);
  if (written === "" && !isNothing(value) && !/(^|\.)x-/.test(value.path))
    addIssue(value, "is empty", "Give it a value, or remove it");
  return written;
};

export const flag = (value: Value | undefined): boolean => {
  const given = filledText(value);
  if (value === undefined || given === "") return false;
  const isOn = ownValue(FLAGS, given.toLowerCase());
  if (isOn === undefined) addIssue(value, `is "${given}", not true or false`, "Write true or false");
  return isOn ?? false;
};

/** Numbers of YAML that the parsers of flags don't know: 1_000, +2, 2.0, 1e9 and 0x10. */
const YAML_NUMBER = /^(?:\+?[1-9][\d_]*(?:\.\d*)?(?:e\+?\d+)?|0x[\da-f]+)$/i;

/** The text of a value, in plain digits if it is a whole number. */
const numberText = (value: Value | undefined): string => {
  const written = filledText(value);
  const number = YAML_NUMBER.test(written) ? Number(written.replaceAll("_", "")) : Number.NaN;
  return Number.isSafeInteger(number) ? String(number) : written;
};

/** Reads a number of 0 or more. It must be an integer unless `fraction` is set. */
export const count = <F extends number | undefined>(
  value: Value | undefined,
  fallback: F,
  fraction = false,
): number | F => {
  const digits = numberText(value);
  if (value === undefined || digits === "") return fallback;
  const pattern = fraction ? /^\d*\.?\d+$/ : /^\d+$/;
  const number = pattern.test(digits) ? Number(digits) : NaN;
  if (fraction ? number >= 0 : Number.isSafeInteger(number)) return number;
  addIssue(value, `is "${digits}", not a ${fraction ? "" : "whole "}number of 0 or more`, "Correct the number");
  return fallback;
};

/** Reads one of the words in `choices`, in any case. `others` are words that the error message does not suggest. */
export const oneOf = <T>(
  value: Value | undefined,
  choices: Readonly<Record<string, T>>,
  fallback: T,
  others: Readonly<Record<string, T>> = {},
): T => {
  const key = text(value);
  if (value === undefined || key === "") return fallback;
  const found = ownValue(choices, key.toLowerCase()) ?? ownValue(others, key.toLowerCase());
  if (found !== undefined) return found;
  addIssue(value, `is "${key}"`, `Use one of: ${Object.keys(choices).join(", ")}`);
  return fallback;
};

const amount = (value: Value | undefined, parse: (text: string) => number | undefined, what: string, like: string) => {
  const given = numberText(value);
  if (value === undefined || given === "") return undefined;
  const n = parse(given);
  if (n === undefined) addIssue(value, `"${given}" is not ${what}`, `Write it like ${like}`);
  return n;
};

/** Compose also has days and weeks. */
const parseLongDuration = (written: string): number | undefined =>
  parseDuration(
    written.replace(/(?<![\d.])([\d.]+)([dw])/g, (_, number, unit) => `${number * (unit === "d" ? 24 : 168)}h`),
  );

export const durationMs = (v: Value | undefined) => amount(v, parseLongDuration, "a duration", '"10s" or "1m30s"');
export const sizeBytes = (v: Value | undefined) => amount(v, parseSize, "a size", '"64m" or "1g"');
export const rateBits = (v: Value | undefined) => amount(v, parseRate, "a rate", '"500kbit", "100mbit" or "1gbit"');
export const integer = (v: Value | undefined) => amount(v, parseInteger, "a whole number", '"3" or "-3"');
export const nanoCpus = (v: Value | undefined) => amount(v, parseCpus, "a number of CPUs", '"0.5"');

/**
 * Reads a mapping or a list of "key=value". `inherit` provides the values of keys without one. By default they are
 * empty.
 */
export const pairs = (mapping: Value | undefined, inherit: (key: string) => string | undefined = () => "") => {
  const out: Record<string, string> = {};
  const put = (at: Value, key: string, value: string | undefined) => {
    // Assigning this key would set the prototype of the object, here and in the managers, and lose the value.
    if (key === "__proto__") addIssue(at, `"${key}" can't be used as a name`, "Choose another name");
    else if (value !== undefined) out[key] = value;
  };
  if (mapping?.node.kind === "list") {
    for (const item of items(mapping)) {
      const line = text(item);
      // As from `${DEBUG:+VERBOSE=1}`.
      if (line === "") continue;
      const [key, value] = splitPair(line);
      if (key === "") addIssue(item, "has no name", 'Write it like "NAME=value"');
      else put(item, key, line.includes("=") ? value : inherit(key));
    }
  } else for (const [key, value] of entries(mapping)) put(value, key, isNothing(value) ? inherit(key) : text(value));
  return out;
};

/** Reads a list of words, or a string that is split as in a shell. */
export const commandLine = (value: Value | undefined): string[] => {
  if (value?.node.kind !== "text") return texts(value);
  const words = splitCommand(text(value));
  value.found.budget.spend("values", words?.length ?? 0, value.path);
  if (words === undefined)
    addIssue(value, "has a quote that is not closed", "Close it, or write the command as a list");
  return words ?? [];
};
