// Reads `secrets:` and `configs:`, both those of the file and those of a service.
import { ownValue } from "#base/own-value.ts";
import { type FileReference, SharedFileSpec } from "#proto/gen/types.ts";
import { fileReference, parseMode, READ_BY_ALL } from "#specs/container/file-references.ts";
import type { Placed, StackScope } from "#specs/settings/setting.ts";
import { externalName } from "#specs/stack/external.ts";
import { notSet } from "#specs/stack/interpolate.ts";
import { SHARED_FILE, USED_FILE } from "#specs/stack/keys.ts";
import {
  addIssue,
  addUnset,
  count,
  fields,
  isNothing,
  items,
  oneOf,
  pairs,
  text,
  type Value,
  valueAt,
} from "#specs/stack/reader.ts";

export type StackFile = {
  readonly name: string;
  /** Undefined for external files, which the stack neither creates nor removes. */
  readonly spec: SharedFileSpec | undefined;
};

type Files = Pick<StackScope, "env" | "readFile">;

const readData = (value: Value, scope: Files): Buffer => {
  const { file, environment, content } = fields(value, SHARED_FILE);
  const nothing = Buffer.alloc(0);
  if (!isNothing(content)) return Buffer.from(text(content));
  if (!isNothing(environment)) {
    const name = text(environment);
    const data = ownValue(scope.env, name);
    if (data === undefined) addUnset(environment, { ...notSet(name), remedy: "Set it" });
    return Buffer.from(data ?? "");
  }
  if (isNothing(file)) {
    addIssue(value, "has no content", "Specify file, environment or content, or write external: true");
    return nothing;
  }
  const path = text(file);
  try {
    return scope.readFile(path);
  } catch (error) {
    addIssue(file, `can't read "${path}": ${(error as Error).message}`, "Create the file, or correct the path");
    return nothing;
  }
};

/** Reads an entry of `secrets:` or `configs:` of the file. */
export const stackFile = (key: string, value: Value, secret: boolean, stack: string, scope: Files): StackFile => {
  const given = fields(value, SHARED_FILE);
  const external = externalName(key, given);
  if (external !== undefined) return { name: external, spec: undefined };
  const name = text(given.name) || `${stack}_${key}`;
  const annotations = { name, labels: pairs(given.labels) };
  const templateDriver = oneOf(given.template_driver, { golang: "golang" }, "");
  const spec = { annotations, secret, data: readData(value, scope), templateDriver };
  return { name, spec: SharedFileSpec.fromPartial(spec) };
};

/**
 * Reads the mode of a file. As for Docker, it is a decimal number without a leading zero: `docker compose config` writes
 * 256 for 0400. There is a warning, because most people mean 0400 by 400.
 */
export const fileMode = (value: Value | undefined, most = 0o777): number | undefined => {
  if (isNothing(value)) return undefined;
  const written = text(value);
  const mode = written.startsWith("0") ? parseMode(written) : undefined;
  if (mode !== undefined) return mode;
  const decimal = /^[1-9]\d*$/.test(written) ? Number(written) : Number.NaN;
  if (decimal <= most) {
    const octal = decimal.toString(8).padStart(4, "0");
    value.found.warnings.add(
      `${value.path} ${written} is a decimal number, and means ${octal} in octal. Octal numbers begin with 0`,
    );
    return decimal;
  }
  addIssue(value, `"${written}" is not a file mode`, "Write an octal number that begins with 0, like 0400");
  return undefined;
};

/** In Compose it is a string, which may be empty. */
const ownerId = (value: Value | undefined): number => (text(value) === "" ? 0 : count(value, 0));

/** Reads the list of a service. An entry is a key of the file, or a mapping. */
export const usedFiles =
  (kind: "secrets" | "configs") =>
  (value: Value | undefined, scope: StackScope): Placed<FileReference>[] =>
    items(value).map((at) => {
      const isMapping = at.node.kind === "mapping";
      const given = isMapping ? fields(at, USED_FILE) : { source: at };
      const key = text(given.source);
      const name = scope[kind].get(key);
      if (name === undefined)
        addIssue(at, `"${key}" is not defined in this file`, `Add it to "${kind}:", with a file or external: true`);
      const item = {
        ...fileReference(name ?? key),
        target: text(given.target).replace(/^(\.\/)+/, "") || key,
        uid: ownerId(given.uid),
        gid: ownerId(given.gid),
        mode: fileMode(given.mode) ?? READ_BY_ALL,
        signal: text(given["x-signal"]),
      };
      return { item, at };
    });

/** The keys of the secrets that builds use, but no container or route. The cluster must not store them. */
export const secretsOnlyOfBuilds = (services: readonly Value[]): ReadonlySet<string> => {
  const keysIn = (user: Value | undefined): string[] =>
    items(valueAt(user, "secrets")).map((at) => text(at.node.kind === "mapping" ? valueAt(at, "source") : at));
  const routes = services.flatMap((service) => items(valueAt(service, "x-ports")));
  const ofRoutes = routes.flatMap((at) => ["certificate", "basic_auth"].map((key) => text(valueAt(at, key))));
  const used = new Set([...services.flatMap(keysIn), ...ofRoutes]);
  return new Set(services.flatMap((service) => keysIn(valueAt(service, "build"))).filter((key) => !used.has(key)));
};
