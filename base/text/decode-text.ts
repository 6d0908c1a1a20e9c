/** PowerShell writes UTF-16 with a byte order mark. */
const MARKS: Readonly<Record<string, string>> = { "255,254": "utf-16le", "254,255": "utf-16be" };

/** Leaves room for a stack file that contains a config of the largest size. */
export const MAX_TEXT_FILE_BYTES = 2 << 20;

/** The encoding of a text that begins with these bytes. */
const encodingOf = (bytes: Uint8Array): string => MARKS[bytes.subarray(0, 2).join()] ?? "utf-8";

/** Among lines that end with LF, a single CR is data, as in a command that removes it from other files. */
const withLineFeeds = (text: string): string =>
  text.replace(text.trimEnd().includes("\n") ? /\r\r?\n|\r$/g : /\r\n?/g, "\n");

/** For texts in which some parts may have any encoding. What can't be decoded becomes U+FFFD. */
export const decodeLoosely = (bytes: Uint8Array): string =>
  withLineFeeds(new TextDecoder(encodingOf(bytes)).decode(bytes));

const lineOf = (text: string, character: string): number =>
  text.slice(0, text.indexOf(character)).split(/\r\n?|\n/).length;

const decode = (bytes: Uint8Array): string => {
  const encoding = encodingOf(bytes);
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(bytes);
  } catch (cause) {
    const line = lineOf(decodeLoosely(bytes), "\uFFFD");
    throw new Error(`it is not a text in ${encoding.toUpperCase()} (line ${line})`, { cause });
  }
};

/**
 * Decodes a text file that a user has written. The result has no byte order mark, and its lines end with LF. Throws an Error
 * with the reason if the file is too large, or neither UTF-8 nor UTF-16 with this mark: unknown characters would be replaced
 * silently, for example in a password.
 */
export const decodeText = (bytes: Uint8Array): string => {
  if (bytes.length > MAX_TEXT_FILE_BYTES) throw new Error(`it has more than ${MAX_TEXT_FILE_BYTES / 2 ** 20} MiB`);
  const text = decode(bytes);
  // UTF-16 without the mark is often valid UTF-8. PowerShell's `>>` appends it to files in any encoding.
  if (text.includes("\0")) throw new Error(`it is not a text in UTF-8 (line ${lineOf(text, "\0")} has a zero byte)`);
  return withLineFeeds(text);
};
