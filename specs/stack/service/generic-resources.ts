// Reads `generic_resources:` of a service: a list of { discrete_resource_spec: { kind: gpu, value: 2 } }.
import type { GenericResource } from "#proto/gen/types.ts";
import type { Placed } from "#specs/settings/setting.ts";
import { DISCRETE_RESOURCE, GENERIC_RESOURCE } from "#specs/stack/keys.ts";
import { count, fields, items, text, type Value } from "#specs/stack/reader.ts";

export const stackGenericResources = (value: Value | undefined): Placed<GenericResource>[] =>
  items(value).flatMap((at) => {
    const given = fields(fields(at, GENERIC_RESOURCE).discrete_resource_spec, DISCRETE_RESOURCE);
    const item = { kind: text(given.kind), count: count(given.value, 1), names: [] };
    if (item.count > 0) return [{ item, at }];
    // Docker accepts it. Some people believe that it is the number of a GPU.
    at.found.warnings.add(`${at.path} reserves nothing, because its value is 0`);
    return [];
  });
