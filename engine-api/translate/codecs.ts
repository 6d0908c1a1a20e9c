// Converts the values of settings to and from Docker's JSON.

import { fieldError } from "#base/errors.ts";
import type { Fields } from "#engine-api/translate/fields.ts";
import { msOf, nsOf } from "#engine-api/translate/times.ts";
import type { DiskRate } from "#proto/gen/types.ts";
import { wordFor } from "#proto/model/enum-word.ts";
import type { JsonType } from "#specs/settings/setting.ts";

export type Codec<T = unknown> = {
  /** Returns undefined for a value that means "not set". Throws `invalid` for a wrong one. */
  read(parent: Fields, name: string): T | undefined;
  /** Absent if JSON has the same value as the spec. */
  write?(value: T): unknown;
};

type Reader = Exclude<keyof Fields, "sent">;

export const unchanged = (reader: Reader): Codec => ({ read: (parent, name) => parent[reader](name) });

export const converted = <R extends Reader, T>(
  reader: R,
  fromDocker: (json: ReturnType<Fields[R]>) => T | undefined,
  write: (value: T) => unknown = (value) => value,
): Codec<T> => ({ read: (parent, name) => fromDocker(parent[reader](name) as ReturnType<Fields[R]>), write });

/** A list of objects. An empty one is the same as none. */
export const listOf = <T>(fromDocker: (json: Fields) => T, toDocker: (item: T) => unknown): Codec<T[]> =>
  converted(
    "objects",
    (list) => (list.length > 0 ? list.map(fromDocker) : undefined),
    (items) => items.map(toDocker),
  );

/** Looks up a word in Docker's requests, such as "on-failure". Returns 0, which means the default, for an absent field. */
export const enumFromDocker = <T extends number>(
  fields: Fields,
  name: string,
  words: Readonly<Record<string, T>>,
): T | 0 => {
  const word = fields.text(name);
  if (word === "") return 0;
  const found = Object.entries(words).find(([known]) => known === word.toLowerCase())?.[1];
  if (found !== undefined) return found;
  throw fieldError("invalid", fields.path(name), `there is no "${word}"`, `Use ${Object.keys(words).join(", ")}`);
};

/** The word for a value of an enum. */
export const enumToDocker = (words: Readonly<Record<string, number>>, value: number | undefined): string =>
  wordFor(words, value) ?? "";

export const enumOf = (words: Readonly<Record<string, number>>): Codec<number> => ({
  read: (parent, name) => enumFromDocker(parent, name, words),
  write: (value) => enumToDocker(words, value),
});

const rateOf = (json: Fields): DiskRate => {
  const rate = json.integer("Rate");
  if (rate < 0)
    throw fieldError("invalid", json.path("Rate"), `${rate} is negative`, "Use at least 2, or 0 for no limit");
  return { path: json.text("Path"), rate };
};

export const CODECS: Readonly<Record<JsonType, Codec>> = {
  text: unchanged("text"),
  integer: unchanged("integer"),
  number: unchanged("number"),
  flag: unchanged("flag"),
  texts: unchanged("texts"),
  map: unchanged("map"),
  duration: converted("integer", msOf, nsOf),
  rates: listOf(rateOf, ({ path, rate }) => ({ Path: path, Rate: rate })),
  ulimits: listOf(
    (limit) => ({ name: limit.text("Name"), soft: limit.integer("Soft"), hard: limit.integer("Hard") }),
    ({ name, soft, hard }) => ({ Name: name, Soft: soft, Hard: hard }),
  ),
};
