// What no field of a spec may have: too large values, and zero bytes. New fields need no code here.
import { throwIfInvalid } from "#base/errors.ts";
import { Issues } from "./issues.ts";

export const MAX_ENTRIES = 1_000;
/** A service may have a pinned address for each of its up to 10,000 slots. */
const MORE_ENTRIES: Readonly<Record<string, number>> = { ipv4: 10_000, ipv6: 10_000 };
export const MAX_TEXT = 64 << 10;
export const MAX_NAME = 1_000;
/** Delays are added to the current time. A sum above 2^53 could be written to the log, but not read back. */
const MAX_NUMBER = 2 ** 52;
/** An entry of the replicated log has at most 2 MiB, and a service is stored with its current and its previous spec. */
export const MAX_BYTES = 768 << 10;

/** The kernel ends texts at a zero byte. The rest of a command or variable would be missing without an error. */
const checkZero = (issues: Issues, path: string, what: string, text: string): void => {
  issues.check(!text.includes("\0"), path, `${what} contains a zero byte`, "Remove it");
};

/**
 * Adds an issue for each string, number, list or map that is too large, and for zero bytes.
 * @param name the field that contains the value, without an index or key
 * @return the approximate size of the value in the log, in bytes
 */
const checkValue = (issues: Issues, path: string, name: string, value: unknown): number => {
  if (typeof value === "string") {
    checkZero(issues, path, "it", value);
    issues.check(value.length <= MAX_TEXT, path, `it has ${value.length} characters`, `Use at most ${MAX_TEXT}`);
    return Buffer.byteLength(value);
  }
  if (typeof value === "number") issues.check(value <= MAX_NUMBER, path, `it is ${value}`, `Use at most ${MAX_NUMBER}`);
  if (value instanceof Uint8Array) return value.length;
  if (typeof value !== "object" || value === null) return 0;
  const most = MORE_ENTRIES[name] ?? MAX_ENTRIES;
  const isSmall = (count: number): boolean =>
    issues.check(count <= most, path, `it has ${count} entries`, `Use at most ${most}`);
  let bytes = 0;
  if (Array.isArray(value)) {
    if (isSmall(value.length))
      for (const [i, item] of value.entries()) bytes += 2 + checkValue(issues, `${path}[${i}]`, name, item);
    return bytes;
  }
  // Object.keys is five times as fast as Object.entries for maps with 100,000 entries.
  if (!isSmall(Object.keys(value).length)) return 0;
  for (const [key, item] of Object.entries(value)) {
    checkZero(issues, path, "a name", key);
    issues.check(key.length <= MAX_NAME, path, `a name has ${key.length} characters`, `Use at most ${MAX_NAME}`);
    const at = path === "" ? key : `${path}.${key.slice(0, MAX_NAME)}`;
    bytes += key.length + checkValue(issues, at, key, item);
  }
  return bytes;
};

/**
 * Throws TswarmError `invalid` with all fields that are too large or contain a zero byte. Must be called before the other
 * checks, whose time depends on the size.
 * @param what the beginning of the message if there are several issues, such as "The service"
 */
export const checkAllFields = (what: string, spec: object): void => {
  const issues = new Issues();
  const bytes = checkValue(issues, "", "", spec);
  if (issues.list.length === 0)
    issues.check(bytes <= MAX_BYTES, "spec", `its total size is ${bytes} bytes`, `Use at most ${MAX_BYTES}`);
  throwIfInvalid(what, issues.list);
};
