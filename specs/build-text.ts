// Decodes Dockerfiles and .dockerignore files, wherever they are read.

import { fieldError } from "#base/errors.ts";
import { decodeLoosely } from "#base/text/decode-text.ts";

/** Docker accepts any bytes. In these lines a replaced character does no harm, such as one of an author's name in Latin-1. */
const DESCRIPTION = /^\s*(?:#|(?:LABEL|MAINTAINER)\s)/i;

const isDamaged = (line: string): boolean =>
  line.includes("\0") || (line.includes("\ufffd") && !DESCRIPTION.test(line));

/** Throws `invalid` with the file's name and the line. The caller limits the size. */
export const decodeBuildText = (bytes: Uint8Array, name: string): string => {
  const text = decodeLoosely(bytes);
  const at = text.split("\n").findIndex(isDamaged);
  if (at < 0) return text;
  throw fieldError("invalid", `${name}, line ${at + 1}`, "it is not a text in UTF-8", "Save the file as UTF-8");
};
