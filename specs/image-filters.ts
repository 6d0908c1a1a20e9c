// Filters for lists of images, with the meaning that they have in Docker.
import { fieldError } from "#base/errors.ts";
import type { Filter } from "#proto/gen/control.ts";
import type { Image } from "#proto/gen/node.ts";
import { filterValues, hasLabel, hasLabels, isTrue } from "#specs/filters.ts";

/** Splits a name into repository and tag: "localhost:5000/web:1" into "localhost:5000/web" and "1". */
export const splitName = (name: string): { readonly repository: string; readonly tag: string } => {
  const match = /^(.*):([^/:]+)$/.exec(name);
  return { repository: match?.[1] ?? name, tag: match?.[2] ?? "" };
};

/** Whether a name has neither a tag nor a digest. */
export const isRepository = (name: string): boolean => splitName(name).tag === "" && !name.includes("@");

/** Adds the tag that a repository implies. */
export const withLatest = (name: string): string => (isRepository(name) ? `${name}:latest` : name);

/** A pattern as Go's path.Match reads it: "*" and "?" don't match slashes. */
const globOf = (pattern: string): RegExp => {
  const parts = pattern
    .replaceAll(/[\\^$+.()|{}]/g, "\\$&")
    .replaceAll("*", "[^/]*")
    .replaceAll("?", "[^/]");
  try {
    return new RegExp(`^${parts}$`);
  } catch {
    return /$^/;
  }
};

/** Unix seconds, or a time in RFC 3339. Durations such as "24h" count back from `now`. */
export const timeFilter = (text: string, now: number): number => {
  if (/^\d+(\.\d+)?$/.test(text)) return Number(text) * 1_000;
  const units: Readonly<Record<string, number>> = { h: 3_600_000, m: 60_000, s: 1_000 };
  const parts = [...text.matchAll(/(\d+(?:\.\d+)?)([hms])/g)];
  if (parts.length > 0 && parts.map(([part]) => part).join("") === text)
    return now - parts.reduce((sum, [, count, unit]) => sum + Number(count) * units[unit!]!, 0);
  return Date.parse(text);
};

export const LIST_FILTERS = ["dangling", "label", "before", "since", "reference", "until"];

/** Throws `invalid` for a wrong value. It must not select other images, because pruning removes them. */
export const checkImageFilters = (filters: readonly Filter[]): void => {
  const dangling = filterValues(filters, "dangling").find((value) => !/^(?:[01tf]|true|false)$/i.test(value));
  if (dangling !== undefined)
    throw fieldError("invalid", "filters", `invalid filter 'dangling=${dangling}'`, "Use true or false");
  const until = filterValues(filters, "until").find((value) => Number.isNaN(timeFilter(value, 0)));
  if (until !== undefined)
    throw fieldError("invalid", "filters", `invalid filter 'until=${until}'`, "Use a time, or a duration such as 24h");
};

/**
 * Returns the images that match all filters, newest first. Of each, only the names that match `reference` are left. Throws `invalid`
 * for wrong values.
 * @param createdOf the time at which an image was created, for `before` and `since`
 */
export const filterImages = (
  images: readonly Image[],
  filters: readonly Filter[],
  now: number,
  createdOf: (ref: string) => number,
): Image[] => {
  checkImageFilters(filters);
  const valuesOf = (name: string): readonly string[] => filterValues(filters, name);
  const patterns = valuesOf("reference").map(globOf);
  const matches = (name: string): boolean =>
    patterns.length === 0 || patterns.some((glob) => glob.test(name) || glob.test(splitName(name).repository));
  const isOfMatch = (repoDigest: string): boolean => matches(repoDigest.split("@", 1)[0]!);
  const isWanted = (image: Image): boolean => {
    const [dangling] = valuesOf("dangling");
    if (dangling !== undefined && isTrue(dangling) !== (image.names.length === 0)) return false;
    return (
      filters.every(({ key, values }) => key !== "label" || hasLabels(image.labels, values)) &&
      valuesOf("label!").every((label) => !hasLabel(image.labels, label)) &&
      valuesOf("before").every((ref) => image.createdAt < createdOf(ref)) &&
      valuesOf("since").every((ref) => image.createdAt > createdOf(ref)) &&
      valuesOf("until").every((time) => image.createdAt < timeFilter(time, now))
    );
  };
  return images
    .filter(isWanted)
    .map((image) => ({ ...image, names: image.names.filter(matches) }))
    .filter(({ names, repoDigests }) => patterns.length === 0 || names.length > 0 || repoDigests.some(isOfMatch))
    .sort((a, b) => b.createdAt - a.createdAt);
};
