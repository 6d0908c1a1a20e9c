import { isSameName } from "#base/text/same-name.ts";

/** Lists show this many characters of an id. */
const SHORT_ID = 12;

/**
 * Whether the value of a filter means this object. A part of an id must be as long as in lists, because a name such as "db"
 * is the beginning of many ids. Unlike a reference, a filter may name an object that is gone, or does not exist yet.
 */
export const isNameOrId = (value: string, name: string, id: string): boolean =>
  value !== "" && (isSameName(name, value) || id === value || (value.length >= SHORT_ID && id.startsWith(value)));
