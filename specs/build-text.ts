// Decodes Dockerfiles and .dockerignore files, wherever they are read.

import { fieldError } from "#base/errors.ts";
import { decodeText } from "#base/text/decode-text.ts";

/** Docker accepts any bytes. In these lines a replaced character does no harm, such as one of an author's name in Latin-1. */
const DESCRIPTION = /^\s*(?:#|(?:LABEL|MAINTAINER)\s)/i;

const isDamaged = (line: string): boolean =>
  line.includes("\0") || (line.includes("\ufffd") && !DESCRIPTION.test(line));

/** Like `decodeText`, but the caller limits the size. Throws `invalid` with the file's name and the line. */
export const decodeBuildText = (bytes: Uint8Array, name: string): string => {
  try {
    return decodeText(bytes, bytes.length);
  } catch (cause) {
    const lines = new TextDecoder().decode(bytes).split(/\r\n?|\n/);
    const at = lines.findIndex(isDamaged);
    if (at < 0) return lines.join("\n");
    throw fieldError(
      "invalid",
      `${name}, line ${at + 1}`,
      "it is not a text in UTF-8",
      "Save the file as UTF-8",
      cause,
    );
  }
};
