// Docker's filters have alternatives for most keys, but an object must have all labels. So each label is a filter of its own.

import { filtersOf } from "#engine-api/http/query.ts";
import { timeFromDocker } from "#engine-api/translate/times.ts";
import type { Filter } from "#proto/gen/control.ts";
import { PRUNE_FILTERS } from "#specs/filters.ts";

const COMBINED = new Set(["label", "label!", "node.label"]);

export const toFilters = (filters: ReadonlyMap<string, readonly string[]>): Filter[] =>
  [...filters].flatMap(([key, values]) =>
    COMBINED.has(key) ? values.map((value) => ({ key, values: [value] })) : { key, values: [...values] },
  );

/** The filters of a request to prune containers or networks. @param now ms since the epoch */
export const pruneFilters = (query: URLSearchParams, now: number): Filter[] =>
  toFilters(filtersOf(query, PRUNE_FILTERS)).map(({ key, values }) => ({
    key,
    values: key === "until" ? values.map((text) => String(timeFromDocker(key, text, now))) : values,
  }));
