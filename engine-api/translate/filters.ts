import { filtersOf } from "#engine-api/http/query.ts";
import { timeFromDocker } from "#engine-api/translate/times.ts";
import type { Filter } from "#proto/gen/control.ts";
import { apiFilters, PRUNE_FILTERS } from "#specs/filters.ts";

/** The filters of a request to prune containers or networks. @param now ms since the epoch */
export const pruneFilters = (query: URLSearchParams, now: number): Filter[] =>
  apiFilters(filtersOf(query, PRUNE_FILTERS)).map(({ key, values }) => ({
    key,
    values: key === "until" ? values.map((text) => String(timeFromDocker(key, text, now))) : values,
  }));
