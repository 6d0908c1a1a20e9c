// Compares the results of one command in two builds, path by path.
import { isObject } from "#test-cluster/release/upgrade/values/normalize.ts";
import type { Step } from "#test-cluster/release/upgrade/values/script.ts";

export type Result = { readonly exitCode: number; readonly documents: readonly unknown[] };

export type Difference = {
  readonly command: string;
  /** `PATH: EARLIER -> LATER`, with the values as JSON. */
  readonly change: string;
};

const show = (value: unknown): string => JSON.stringify(value) ?? "missing";

const nameOf = (item: unknown): string | undefined => {
  if (!isObject(item)) return undefined;
  const name = item.Names ?? item.Name ?? item.name;
  return typeof name === "string" && name !== "" ? name : undefined;
};

/** Keys that only the later value has are additions. An additional item of a list is a change. */
const changesOf = (path: string, earlier: unknown, later: unknown): string[] => {
  if (isObject(earlier) && isObject(later))
    return Object.keys(earlier).flatMap((key) => changesOf(`${path}.${key}`, earlier[key], later[key]));
  if (Array.isArray(earlier) && Array.isArray(later) && earlier.length === later.length)
    return earlier.flatMap((item, i) => changesOf(`${path}[${nameOf(item) ?? i}]`, item, later[i]));
  return show(earlier) === show(later) ? [] : [`${path}: ${show(earlier)} -> ${show(later)}`];
};

export const compare = ({ command }: Step, earlier: Result, later: Result): Difference[] => {
  const isSingle = earlier.documents.length === 1 && later.documents.length === 1;
  const output = ({ documents }: Result): unknown => (isSingle ? documents[0] : documents);
  const changes = [
    ...changesOf("exit code", earlier.exitCode, later.exitCode),
    ...changesOf("out", output(earlier), output(later)),
  ];
  return changes.map((change) => ({ command, change }));
};

/** Says how a result contradicts the script. Two builds that agree on such a result prove nothing. */
export const mistakeOf = ({ mode }: Step, { exitCode, documents }: Result): string | undefined => {
  if (mode === "fails") return exitCode === 0 ? "succeeds, but is marked with `fails:`" : undefined;
  if (exitCode !== 0) return `exits with ${exitCode}, but is not marked with \`fails:\``;
  if (mode === "do") return undefined;
  const isEmpty = documents.every((document) => document === "" || document === "null");
  if (mode === "empty") return isEmpty ? undefined : "prints something, but is marked with `empty:`";
  return isEmpty ? "prints nothing, but is not marked with `empty:`" : undefined;
};
