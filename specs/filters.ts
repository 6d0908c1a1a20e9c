// Filters of list requests. Every key must match; the values of one key are alternatives. Unknown keys are an error.

import { fieldError } from "#base/errors.ts";
import { ownValue } from "#base/own-value.ts";
import type { Filter, Volume } from "#proto/gen/control.ts";
import type { Task } from "#proto/gen/types.ts";
import { isNameOrId } from "#proto/model/object-names.ts";
import { coded } from "#proto/model/reasons.ts";

type Matcher<O> = (object: O, value: string) => boolean;
/** A filter with a fixed set of values. Upper and lower case don't matter. */
type FixedMatcher<O> = { readonly values: readonly string[]; readonly matches: Matcher<O> };
type Matchers<O> = Readonly<Record<string, Matcher<O> | FixedMatcher<O>>>;

export const BOOLEANS = ["true", "false", "1", "0"];
/** As Docker reads the value of a filter. */
export const isTrue = (value: string): boolean => ["1", "t", "true"].includes(value.toLowerCase());

const testOf = <O>(matcher: Matcher<O> | FixedMatcher<O>, { key, values }: Filter): ((object: O) => boolean) => {
  if (typeof matcher === "function") return (object) => values.some((value) => matcher(object, value));
  const wrong = values.find((value) => !matcher.values.includes(value.toLowerCase()));
  if (wrong !== undefined)
    throw fieldError(
      "invalid",
      `filter ${key}`,
      coded("invalid_filter", { key, value: wrong }, `there is no value ${JSON.stringify(wrong)}`),
      `Use one of: ${matcher.values.join(", ")}`,
    );
  return (object) => values.some((value) => matcher.matches(object, value.toLowerCase()));
};

/** Returns the objects that match all filters. Throws `invalid` for unknown filters and values. */
export const select = <O>(objects: Iterable<O>, filters: readonly Filter[], matchers: Matchers<O>): O[] => {
  const tests = filters.map((filter) => {
    const matcher = ownValue(matchers, filter.key);
    if (matcher === undefined)
      throw fieldError(
        "invalid",
        `filter ${filter.key}`,
        "there is no such filter",
        `Use one of: ${Object.keys(matchers).join(", ")}`,
      );
    return testOf(matcher, filter);
  });
  return [...objects].filter((object) => tests.every((test) => test(object)));
};

/** The values of all filters with this key. */
export const filterValues = (filters: readonly Filter[], key: string): string[] =>
  filters.flatMap((filter) => (filter.key === key ? filter.values : []));

/** `text` is KEY, which matches any value, or KEY=VALUE. */
export const hasLabel = (labels: Record<string, string> | undefined, text: string): boolean => {
  const at = text.indexOf("=");
  if (at < 0) return labels !== undefined && Object.hasOwn(labels, text);
  return labels?.[text.slice(0, at)] === text.slice(at + 1);
};

/** Groups the values of one label, which no object can have together. A KEY without a value is a group of its own. */
export const labelAlternatives = (texts: readonly string[]): string[][] => [
  ...Map.groupBy(texts, (text) => text.slice(0, text.indexOf("=") + 1) || text).values(),
];

/** Whether an object has each of the named labels, with one of the values that `texts` gives for it. */
export const hasLabels = (labels: Record<string, string>, texts: readonly string[]): boolean =>
  labelAlternatives(texts).every((group) => group.some((text) => hasLabel(labels, text)));

/** `label` selects objects with the label, `label!` those without it, and `until` those created before a time (ms since the epoch). */
export const PRUNE_FILTERS: readonly string[] = ["label", "label!", "until"];

/** Whether an object matches all of these `PRUNE_FILTERS`. */
export const isPruned = (
  filters: readonly Filter[],
  { meta }: Pick<Task, "meta">,
  labels: Record<string, string> = {},
): boolean =>
  filters.every(({ key, values }) => {
    if (key === "label") return hasLabels(labels, values);
    if (key === "label!") return !values.some((value) => hasLabel(labels, value));
    return values.every((value) => (meta?.createdAt ?? 0) <= Number(value));
  });

export const selectVolumes = (volumes: readonly Volume[], filters: readonly Filter[]): Volume[] =>
  select<Volume>(volumes, filters, {
    name: (volume, v) => volume.name.includes(v),
    driver: { values: ["local"], matches: () => true },
    label: (volume, v) => hasLabel(volume.labels, v),
    node: (volume, v) => isNameOrId(v, volume.hostname, volume.nodeId),
    "label!": (volume, v) => !hasLabel(volume.labels, v),
    // Of a volume on a node that did not answer, only the name is known.
    dangling: {
      values: BOOLEANS,
      matches: (volume, v) =>
        volume.mountpoint !== "" && isTrue(v) === (volume.tasks.length + volume.services.length === 0),
    },
  });

const COMBINED = new Set(["label", "label!", "node.label"]);

/** Docker's filters have alternatives for most keys, but an object must have all labels. So each label is a filter of its own. */
export const apiFilters = (filters: ReadonlyMap<string, readonly string[]>): Filter[] =>
  [...filters].flatMap(([key, values]) =>
    COMBINED.has(key) ? values.map((value) => ({ key, values: [value] })) : { key, values: [...values] },
  );
