// Translates the fields of Docker's API that the table of settings names, in both directions.
import { CODECS, type Codec, enumOf } from "#engine-api/translate/codecs.ts";
import type { Fields } from "#engine-api/translate/fields.ts";
import { isEmpty } from "#engine-api/translate/omit-empty.ts";
import type { DeepPartial } from "#proto/gen/types.ts";
import type { AnyType, ApiPaths } from "#specs/settings/setting.ts";
import { valueAt } from "#specs/settings/spec-path.ts";
import { SETTINGS } from "#specs/settings/table.ts";

type Json = Record<string, unknown>;

/** For settings that depend on several fields. Types of values without `json` are left to the caller too. */
export const BY_CALLER = "by caller";

const codecOf = ({ json }: AnyType): Codec | typeof BY_CALLER => {
  if (json === undefined) return BY_CALLER;
  return typeof json === "string" ? CODECS[json] : enumOf(json);
};

const put = (object: Json, [name = "", ...rest]: readonly string[], value: unknown): Json => {
  object[name] = rest.length === 0 ? value : put((object[name] ?? {}) as Json, rest, value);
  return object;
};

/**
 * Returns the translation of one kind of Docker's objects. `Spec` is a ServiceSpec for services, and otherwise a TaskSpec.
 * @param codecs by field, for settings that this kind does not write like others of their type
 */
export const settingFields = <Spec extends object>(
  kind: keyof ApiPaths,
  codecs: Readonly<Record<string, Codec | typeof BY_CALLER>>,
) => {
  const rows = SETTINGS.flatMap(({ field, type, api }) => {
    const path = api?.[kind];
    const codec = codecs[field] ?? codecOf(type);
    if (path === undefined || codec === BY_CALLER) return [];
    return [{ field: field.replace(/^task\./, ""), path, names: path.split("."), codec }];
  });
  return {
    /** Adds the settings of a request to `spec`, and returns that. @param part the request is only this field of the object */
    read(request: Fields, spec: DeepPartial<Spec>, part?: string): DeepPartial<Spec> {
      for (const { field, names, codec } of rows) {
        if (part && names[0] !== part) continue;
        const parent = names.slice(part ? 1 : 0, -1).reduce((outer, name) => outer.object(name), request);
        const value = parent.has(names.at(-1)!) ? codec.read(parent, names.at(-1)!) : undefined;
        if (value !== undefined) put(spec as Json, field.split("."), value);
      }
      return spec;
    },
    /**
     * Adds the settings of a spec to `json`, and returns that. An empty setting keeps the value that `json` has for it.
     * @param showsEmpty whether an empty setting is added if `json` has none
     */
    write<T extends Json>(spec: Spec, json: T, showsEmpty?: (path: string) => boolean): T {
      for (const { field, path, names, codec } of rows) {
        const stored = valueAt(spec, field);
        if (stored === undefined) continue;
        const value = codec.write ? codec.write(stored) : stored;
        if (!isEmpty(value) || (showsEmpty?.(path) && valueAt(json, path) === undefined)) put(json, names, value);
      }
      return json;
    },
  };
};
