// Names of files are bytes, which need not be UTF-8. Node replaces the others by U+FFFD, and then can't find the file. Here, a byte
// of such a name becomes a lone surrogate from U+DC80 to U+DCFF, as in Python (PEP 383). So names stay strings.
import { isUtf8 } from "node:buffer";
import { readdirSync } from "node:fs";

/** A path for the functions of node:fs. */
export type RawPath = string | Buffer;

const FIRST_SURROGATE = 0xdc00;
/** With the flag u, this does not match the second half of a pair. */
const ESCAPED = /([\udc80-\udcff])/u;

const decodePart = (latin1: string): string => {
  const bytes = Buffer.from(latin1, "latin1");
  if (isUtf8(bytes)) return bytes.toString();
  return latin1.replace(/[\x80-\xff]/g, (byte) => String.fromCharCode(FIRST_SURROGATE + byte.charCodeAt(0)));
};

/** Returns the name or path that has these bytes, given as latin1 text. A folder has the same name in all paths. */
export const decodeName = (latin1: string): string =>
  /[\x80-\xff]/.test(latin1) ? latin1.split("/").map(decodePart).join("/") : latin1;

/** The bytes of a name or path from `decodeName`. */
export const encodeName = (name: string): Buffer =>
  name.isWellFormed()
    ? Buffer.from(name)
    : Buffer.concat(
        name
          .split(ESCAPED)
          .map((part, i) => (i % 2 === 0 ? Buffer.from(part) : Buffer.of(part.charCodeAt(0) - FIRST_SURROGATE))),
      );

/** Converts a path from `decodeName` for node:fs. */
export const rawPath = (path: string): RawPath => (path.isWellFormed() ? path : encodeName(path));

/** Converts a path for a parameter `const char *` of the C library. */
export const cPath = (path: RawPath): RawPath =>
  typeof path === "string" ? path : Buffer.concat([path, Buffer.of(0)]);

/** The sorted names in a folder. */
export const namesIn = (folder: RawPath): string[] => readdirSync(folder, "latin1").map(decodeName).sort();
