// Reads the users of `basic_auth` from a secret in the format of Apache's htpasswd.
import type { Problem } from "#base/errors.ts";
import { decodeText } from "#base/text/decode-text.ts";
import type { RouteUser } from "#proto/gen/route_view.ts";
import { checkingMs, MAX_BCRYPT_COST, MAX_CHECKING_MS } from "#proto/model/password-hash.ts";

export const MAX_ROUTE_USERS = 1_000;
const MAX_NAME_BYTES = 255;

const REMEDY = "Write each line with `htpasswd -nB NAME`";

/** No reason quotes the line, which may have a password. */
const problemOf = ({ name, hash }: RouteUser): Problem | undefined => {
  if (name === "" || hash === "") return { reason: "is not NAME:HASH", remedy: REMEDY };
  if (Buffer.byteLength(name) > MAX_NAME_BYTES || /\p{Cc}/u.test(name))
    return { reason: `has a name with more than ${MAX_NAME_BYTES} bytes, or with a control character`, remedy: REMEDY };
  if (hash.startsWith("$$")) return { reason: 'has "$$" in its hash', remedy: 'Write "$": a secret needs no escapes' };
  const ms = checkingMs(hash);
  if (ms === undefined) return { reason: "has no hash of bcrypt, SHA-256, SHA-512 or apr1", remedy: REMEDY };
  if (ms <= MAX_CHECKING_MS) return undefined;
  const remedy = `Use fewer rounds, such as bcrypt with a cost of at most ${MAX_BCRYPT_COST}`;
  return { reason: "has a hash that would keep the proxy from other requests for too long", remedy };
};

/** The reason of a problem completes "the secret …". */
export const readUsers = (data: Uint8Array): RouteUser[] | Problem => {
  let text: string;
  try {
    text = decodeText(data);
  } catch (error) {
    return { reason: `can't be read: ${(error as Error).message}`, remedy: REMEDY };
  }
  const users = new Map<string, RouteUser>();
  for (const [i, line] of text.split("\n").entries()) {
    if (/^\s*(#|$)/.test(line)) continue;
    // A third field is a comment.
    const [name = "", hash = ""] = line.trim().split(":");
    const repeated = users.has(name) ? { reason: "repeats a name", remedy: "Keep one of its lines" } : undefined;
    const problem = problemOf({ name, hash }) ?? repeated;
    if (problem) return { ...problem, reason: `is no file of htpasswd: line ${i + 1} ${problem.reason}` };
    users.set(name, { name, hash });
  }
  if (users.size === 0) return { reason: "has no user", remedy: REMEDY };
  if (users.size <= MAX_ROUTE_USERS) return [...users.values()];
  return { reason: `has ${users.size} users`, remedy: `Use at most ${MAX_ROUTE_USERS}` };
};
