// Reads JSON bodies of requests.
import type { Readable } from "node:stream";
import { TswarmError } from "#base/errors.ts";
import { readUpTo } from "#base/read-up-to.ts";

export const MAX_JSON_BYTES = 4 << 20;

/** Reads a whole body. Throws `invalid` if it is too large for JSON. */
export const readBody = async (stream: Readable): Promise<Buffer> => {
  const body = await readUpTo(stream, MAX_JSON_BYTES);
  if (body.length > MAX_JSON_BYTES) throw new TswarmError("invalid", `the body has more than ${MAX_JSON_BYTES} bytes`);
  return body;
};

/** Reads and drops the rest of a body. Many clients only read the answer after they have sent everything. */
export const discardBody = (stream: Readable): void => {
  stream.unpipe();
  if (stream.listenerCount("readable") > 0) stream.removeAllListeners("readable");
  stream.resume();
};

/** Go's words for the most common errors of `JSON.parse`, because clients compare them. */
const syntaxProblem = (text: string, message: string): string => {
  if (message.includes(" after JSON")) return "unexpected content after JSON";
  const at = /^Expected property name .* at position (\d+)/.exec(message)?.[1];
  const character = at === undefined ? undefined : text[Number(at)];
  if (character === undefined) return `invalid JSON: ${message}`;
  return `invalid JSON: invalid character '${character}' looking for beginning of object key string`;
};

/** Parses a body. An empty one is an empty object. Throws `invalid` if it is not a JSON object. */
export const parseBody = (body: Buffer, contentType = ""): Record<string, unknown> => {
  if (body.length === 0) return {};
  const type = contentType.split(";", 1)[0]!.trim().toLowerCase();
  if (type !== "application/json")
    throw new TswarmError("invalid", `unsupported Content-Type header (${type}): must be 'application/json'`);
  let parsed: unknown;
  try {
    parsed = JSON.parse(body.toString());
  } catch (cause) {
    throw new TswarmError("invalid", syntaxProblem(body.toString(), (cause as Error).message), { cause });
  }
  if (parsed === null) return {};
  if (typeof parsed !== "object" || Array.isArray(parsed))
    throw new TswarmError("invalid", "invalid JSON: the body must be an object");
  return parsed as Record<string, unknown>;
};
