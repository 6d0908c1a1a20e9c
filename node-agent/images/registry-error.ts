// Turns the messages of skopeo into errors with a remedy.
import { type ErrorCode, fieldError, TswarmError } from "#base/errors.ts";

/** The registry chooses most of the text, and managers keep only the beginning of it. */
const MOST_CHARACTERS = 1_000;

/** Reads a string of Go, whose escapes \a, \v, \x and \U don't exist in JSON. */
const unquote = (quoted: string): string =>
  JSON.parse(quoted.replace(/\\(?:[av]|x..|U.{8})|(\\.)/g, (_, kept = "\ufffd") => kept));

/** Returns the text of skopeo's last message: level=fatal msg="…". */
const fatalMessage = (stderr: string): string => {
  const quoted = /level=fatal msg=("(?:[^"\\]|\\.)*")/.exec(stderr)?.[1];
  return (quoted === undefined ? stderr : unquote(quoted))
    .slice(0, MOST_CHARACTERS)
    .replace(/^(?:Error parsing image name|initializing source|logging into|logging out of) "?[^ ]*"?: /, "")
    .replace(/^pinging container registry [^ ]+: /, "")
    .replace(/^(?:Get|Head) "[^"]*": /, "")
    .replace(/^copying system image from manifest list: /, "")
    .replace(/(: [^:]+)\1$/, "$1")
    .trim()
    .replace(/\s*\n\s*/g, "; ");
};

export const FREE_SPACE = "Free space on the node, for example with `tsctl system prune`";

type Kind = { readonly pattern: RegExp; readonly code: ErrorCode; readonly remedy: (registry: string) => string };

const KINDS: readonly Kind[] = [
  {
    pattern: /write .*: (?:no space left on device|disk quota exceeded)$/,
    code: "exhausted",
    remedy: () => FREE_SPACE,
  },
  {
    pattern: /digest did not match|does not match expected|exceeded maximum allowed size/i,
    code: "invalid",
    remedy: () => "The registry has sent wrong data. Push the image again, or use another registry",
  },
  {
    pattern: /manifest unknown|name unknown|not found/i,
    code: "not_found",
    remedy: () => "Check the name and the tag",
  },
  {
    pattern: /unauthorized|denied|authentication required|invalid username/i,
    code: "forbidden",
    remedy: (registry) =>
      `Check the name, and log in with docker login, or on the node: tsctl login -u USER ${registry}`,
  },
  {
    pattern: /x509|certificate/i,
    code: "unavailable",
    remedy: (registry) =>
      `Copy the certificate of the registry's CA to /etc/docker/certs.d/${registry}/ca.crt on the node`,
  },
  {
    pattern: /server gave HTTP response to HTTPS client/,
    code: "unavailable",
    remedy: (registry) => `Allow HTTP for ${registry} in /etc/containers/registries.conf on the node (insecure = true)`,
  },
];

const OTHER: Kind = {
  pattern: /^/,
  code: "unavailable",
  remedy: () => "Check the node's network and DNS, or load the image from a file: tsctl image load",
};

/** Whether a transfer has failed because its connection broke. Another attempt may succeed at once. */
export const isConnectionLost = ({ code, message }: TswarmError): boolean =>
  code === "unavailable" && /unexpected EOF|connection reset by peer|connection timed out|stream error/.test(message);

/** The error for a request to a registry that skopeo has answered with `stderr`. */
export const registryError = (registry: string, subject: string, stderr: string): TswarmError => {
  const message = fatalMessage(stderr);
  const { code, remedy } = KINDS.find(({ pattern }) => pattern.test(message)) ?? OTHER;
  const reason = /deadline exceeded/.test(message) ? "the registry did not answer in time" : message;
  return fieldError(code, "image", `${subject}: ${reason || "skopeo failed without a message"}`, remedy(registry));
};

/** Converts the error of a login. Its remedies must not be those for images, such as another login. */
export const loginError = (thrown: unknown, registry: string, username: string): TswarmError => {
  const error = TswarmError.from(thrown);
  const [issue] = error.issues;
  if (issue === undefined) return error;
  if (error.code === "forbidden") {
    const reason = `unauthorized: ${registry} does not accept it for the user ${username}`;
    return fieldError("unauthenticated", "password", reason, "Check the user name and the password", error);
  }
  const isGeneral = error.code === "not_found" || issue.remedy === OTHER.remedy(registry);
  const remedy = isGeneral ? "Check the address, and the node's network and DNS" : issue.remedy;
  return fieldError(error.code, "registry", issue.reason, remedy, error);
};
