// Turns the messages of skopeo into errors with a remedy.
import type { ErrorCode } from "#base/errors.ts";
import { REMEDIES, RegistryFailure } from "./client/failure.ts";

/** The registry chooses most of the text, and managers keep only the beginning of it. */
const MOST_CHARACTERS = 1_000;

/** Reads a string of Go, whose escapes \a, \v, \x and \U don't exist in JSON. */
const unquote = (quoted: string): string =>
  JSON.parse(quoted.replace(/\\(?:[av]|x..|U.{8})|(\\.)/g, (_, kept = "\ufffd") => kept));

/** Returns the text of skopeo's last message: level=fatal msg="…". */
const fatalMessage = (stderr: string): string => {
  const quoted = /level=fatal msg=("(?:[^"\\]|\\.)*")/.exec(stderr)?.[1];
  return (
    (quoted === undefined ? stderr : unquote(quoted))
      // The URLs of uploads have long signatures.
      .replace(/\?\w+=[^\s"]*/g, "")
      .slice(0, MOST_CHARACTERS)
      .replace(/^(?:Error parsing image name|initializing source) "?[^ ]*"?: /, "")
      .replace(/^pinging container registry [^ ]+: /, "")
      .replace(/^(?:Get|Head) "[^"]*": /, "")
      .replace(/(: [^:]+)\1$/, "$1")
      .trim()
      .replace(/\s*\n\s*/g, "; ")
  );
};

type Kind = readonly [pattern: RegExp, code: ErrorCode, remedy: string, retry?: "always"];

const kindsFor = (registry: string): readonly Kind[] => [
  [
    /Source image rejected|trust policy/,
    "forbidden",
    "Use an image that /etc/containers/policy.json on the node accepts",
  ],
  [/write .*: (?:no space left on device|disk quota exceeded)$/, "exhausted", REMEDIES.space],
  [/too ?many ?requests| 429\b/i, "unavailable", REMEDIES.rateLimit(registry), "always"],
  [
    / (?:408|5\d\d)\b|\bEOF\b|connection reset|broken pipe|closed \w+ connection|stream error|blob upload unknown/,
    "unavailable",
    REMEDIES.later,
    "always",
  ],
  [/ timeout\b|timed out|deadline exceeded/, "unavailable", REMEDIES.network, "always"],
  [/digest did not match|does not match expected|exceeded maximum allowed size/i, "invalid", REMEDIES.wrongData],
  // The upload had begun, so a token has ended early. skopeo does not renew it.
  [
    /(?:uploading|writing) (?:layer|manifest).*(?:unauthorized|authentication required)/i,
    "forbidden",
    REMEDIES.login(registry),
    "always",
  ],
  [/unauthorized|denied|authentication required|invalid username| 40[13]\b/i, "forbidden", REMEDIES.login(registry)],
  [/manifest unknown|name unknown|not found/i, "not_found", REMEDIES.name],
  [/ 413\b/, "invalid", "Raise the size limit of the registry or its proxy, or use smaller layers"],
  [/x509:|tls: /, "unavailable", REMEDIES.ca(registry)],
  [/server gave HTTP response to HTTPS client/, "unavailable", REMEDIES.http(registry)],
  [/dial tcp/, "unavailable", REMEDIES.network],
  [/^/, "unavailable", "Check the image and the registry's settings"],
];

/** The failure of a request to a registry that skopeo has answered with `stderr`. */
export const skopeoFailure = (registry: string, stderr: string): RegistryFailure => {
  const message = fatalMessage(stderr);
  // The name of a repository may have any of the words.
  const cause = message
    .split(" ")
    .filter((word) => !word.includes(`${registry}/`))
    .join(" ");
  const [, code, remedy, retry] = kindsFor(registry).find(([pattern]) => pattern.test(cause))!;
  const isDenied = /\bdenied\b/.test(cause);
  return new RegistryFailure(code, message || "skopeo failed without a message", remedy, { retry, isDenied });
};
