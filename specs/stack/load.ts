// Reads stack files and the files that they refer to, and merges them to one tree. Afterwards `include` and `extends`
// are resolved, variables are replaced, and paths are absolute.

import { fieldError } from "#base/errors.ts";
import { decodeText } from "#base/text/decode-text.ts";
import { MAX_DEPTH } from "#specs/stack/budget.ts";
import { withDotenv, withEnvFiles } from "#specs/stack/environment.ts";
import type { Variables } from "#specs/stack/interpolate.ts";
import { EXTENDS, INCLUDE } from "#specs/stack/keys.ts";
import { merge } from "#specs/stack/merge.ts";
import type { Child, MapNode, Node } from "#specs/stack/node.ts";
import { fileIn, folderOf, withAbsolutePaths, withBuildContexts } from "#specs/stack/paths.ts";
import {
  addIssue,
  entries,
  type Findings,
  fields,
  isNothing,
  items,
  text,
  textOrItems,
  type Value,
  valueAt,
} from "#specs/stack/reader.ts";
import { changeAt, changeServices, without } from "#specs/stack/tree.ts";
import { replaceVariables, withInherited } from "#specs/stack/variables.ts";
import { parseYaml, type StackText } from "#specs/stack/yaml.ts";

export type { StackText };

/** What the files of one folder are read with. */
type Scope = {
  readonly found: Findings;
  /** Variables stay as they are written. */
  readonly keepsVariables?: boolean;
  readonly env: Variables;
  readonly directory: string | undefined;
  readonly readFile: (path: string) => Buffer;
  /** The paths of the files that include this one. */
  readonly includedBy: readonly string[];
  /** How many files were included so far, by all files together. */
  readonly included: { count: number };
  /** The files that were read for `extends`, by path. */
  readonly opened: Map<string, Value | undefined>;
};

/** Thirty small files that each include the next one twice would be read a billion times. */
export const MAX_INCLUDED = 1_000;
/** Each service of a chain merges all those before it again. */
export const MAX_EXTENDED = 50;

const EMPTY: MapNode = { kind: "mapping", entries: new Map() };

/** Reads a file that is named by `at`. Adds an issue there if that is not possible. */
const read = (at: Value, path: string, { readFile }: Pick<Scope, "readFile">): string | undefined => {
  try {
    return decodeText(readFile(path));
  } catch (error) {
    addIssue(at, `can't read "${text(at)}": ${(error as Error).message}`, "Create the file, or correct the path");
    return undefined;
  }
};

const readDocument = (written: Node, name: string, scope: Scope): Value => {
  const replaced = scope.keepsVariables ? written : replaceVariables(written, scope.env);
  // Up to here, aliases and long values are shared and cost nothing.
  scope.found.budget.spendOn(replaced, name);
  const node = withAbsolutePaths(replaced, scope);
  const root = { path: "", file: name, line: 1, column: 1, node, found: scope.found };
  if (scope.keepsVariables) return root;
  return changeServices(root, (_, service) =>
    changeAt(service, "environment", (given) => withInherited(given, scope.env)),
  );
};

const parse = (file: StackText, scope: Scope): Value[] =>
  parseYaml(file, scope.found.budget).map((document) => readDocument(document, file.name, scope));

/** Reads the documents of another stack file. There are none if it can't be read. */
const open = (at: Value, path: string, scope: Scope): Value[] => {
  const content = read(at, path, scope);
  return content === undefined ? [] : parse({ name: text(at), text: content }, scope);
};

/** A stack file whose services can be extended. `path` distinguishes it from others. */
type Source = { readonly root: Value; readonly path: string; readonly scope: Scope };

/** The file that `extends` names, or the one that contains it. */
const sourceOf = (file: Value | undefined, from: Source): Source | undefined => {
  if (isNothing(file)) return from;
  const path = fileIn(from.scope)(text(file));
  const scope = { ...from.scope, directory: folderOf(path) };
  if (!scope.opened.has(path)) {
    const documents = open(file, path, scope);
    scope.opened.set(path, documents[0] && { ...documents[0], ...mergeAll(documents) });
  }
  const root = scope.opened.get(path);
  return root && { root, path, scope };
};

/**
 * Adds the keys of the service that `service` extends.
 * @param extending the services that lead to this one, to find circles
 */
const extend = (service: Value, source: Source, extending: readonly string[]): Child => {
  const given = valueAt(service, "extends");
  if (isNothing(given)) return service;
  const { service: named = given, file } = given.node.kind === "text" ? {} : fields(given, EXTENDS);
  const from = sourceOf(file, source);
  if (from === undefined) return service;
  const name = text(named);
  const base = valueAt(valueAt(from.root, "services"), name);
  const id = `${name} ${from.path}`;
  if (extending.length > MAX_EXTENDED)
    throw fieldError("invalid", "extends", `more than ${MAX_EXTENDED} services extend each other`, "Use fewer levels");
  if (base !== undefined && !extending.includes(id)) {
    given.found.budget.spendOn(base.node, given.path);
    return merge(extend(base, from, [...extending, id]), without(service, "extends"), "services.*");
  }
  if (base !== undefined) addIssue(named, "the service extends itself", "Extend another service");
  else
    addIssue(named, `there is no service "${name}"${from === source ? "" : ` in ${text(file)}`}`, "Correct the name");
  return service;
};

/** Variables for an included file: those of its `env_file` or `.env`, which have less weight than others. */
const variablesFor = (envFile: Value | undefined, directory: string, scope: Scope): Variables => {
  if (isNothing(envFile)) return withDotenv({ ...scope, directory }, scope.found);
  const files = textOrItems(envFile).map((at) => {
    const name = fileIn(scope)(text(at));
    return { name, text: read(at, name, scope) ?? "" };
  });
  return withEnvFiles(scope.env, files, scope.found);
};

/** The merged files of one entry of `include`. */
const included = (entry: Value, scope: Scope): Child => {
  const given = entry.node.kind === "mapping" ? fields(entry, INCLUDE) : { path: entry };
  const files = textOrItems(given.path).map((at) => ({ at, path: fileIn(scope)(text(at)) }));
  const folder = isNothing(given.project_directory) ? undefined : fileIn(scope)(text(given.project_directory));
  const directory = folder ?? folderOf(files[0]?.path ?? "");
  const env = variablesFor(given.env_file, directory, scope);
  if (env !== scope.env) scope.found.budget.spend("values", Object.keys(env).length, entry.path);
  const loaded = files.flatMap(({ at, path }) => {
    if (scope.includedBy.includes(path)) {
      addIssue(at, "the file includes itself", "Remove it");
      return [];
    }
    if (++scope.included.count > MAX_INCLUDED)
      throw fieldError("invalid", "include", `more than ${MAX_INCLUDED} files are included`, "Include each file once");
    const inner = { ...scope, env, directory, includedBy: [...scope.includedBy, path], opened: new Map() };
    if (inner.includedBy.length > MAX_DEPTH)
      throw fieldError(
        "invalid",
        "include",
        `files include each other more than ${MAX_DEPTH} deep`,
        "Use fewer levels",
      );
    return open(at, path, inner).map((root) => resolve({ root, path, scope: inner }));
  });
  return withBuildContexts(mergeAll(loaded), directory);
};

const addIncluded = (root: Value, scope: Scope): Child => {
  const others = items(valueAt(root, "include")).map((entry) => included(entry, scope));
  const own = without(root, "include");
  const defined = new Set<string>();
  // Two services with the same name are probably different ones. Networks and volumes are often described repeatedly.
  for (const file of [...others, own])
    for (const [key, service] of entries(valueAt({ ...root, ...file }, "services"))) {
      if (defined.has(key)) addIssue(service, "an included file has a service with this name", "Rename one of them");
      defined.add(key);
    }
  return mergeAll([...others, own]);
};

const mergeAll = (files: readonly Child[]): Child =>
  files.reduce((merged, file) => merge(merged, file, ""), { file: "", line: 1, column: 1, node: EMPTY });

/** Resolves `extends`, then `include`, as Compose does. */
const resolve = (source: Source): Child => {
  const { root, path, scope } = source;
  return addIncluded(
    changeServices(root, (key, service) => extend(service, source, [`${key} ${path}`])),
    scope,
  );
};

/** Merges the files. Later ones have more weight. */
export const loadStack = (
  files: readonly StackText[],
  given: Omit<Scope, "includedBy" | "included" | "opened">,
): Value => {
  const scope = { ...given, includedBy: [], included: { count: 0 }, opened: new Map() };
  const merged = mergeAll(
    files.flatMap((file) => parse(file, scope).map((root) => resolve({ root, path: file.name, scope }))),
  );
  return { ...withBuildContexts(merged, scope.directory), path: "", found: scope.found };
};
