// Encodes requests. Used by both clients: the one based on grpc-js, and tsctl's own.
import { fieldError } from "#base/errors.ts";
import type { MethodDefinition } from "#proto/rpc/definition.ts";
import { encodeMessage } from "#proto/rpc/encode.ts";

/**
 * Servers accept no larger messages. A change of the state has at most 2 MiB. Larger data, such as images and backups,
 * is sent in pieces. Responses may be larger, for clients that read a list as one message.
 */
export const MAX_REQUEST_BYTES = 4 << 20;

/** Encoding fails if a number from the user does not fit into its field: "invalid uint64: -1". */
const encode = ({ name, requestType }: MethodDefinition, message: unknown): Buffer => {
  try {
    return encodeMessage(requestType, message);
  } catch (error) {
    throw fieldError("invalid", "request", `${name} can't be sent: ${(error as Error).message}`, "Correct that value");
  }
};

/**
 * Encodes one request message. Throws TswarmError `invalid` if the message is too large or a number is out of range.
 */
export const encodeRequest = (method: MethodDefinition, message: unknown): Buffer => {
  const { name } = method;
  const bytes = encode(method, message);
  if (bytes.length > MAX_REQUEST_BYTES)
    throw fieldError(
      "invalid",
      "request",
      `${name} has ${bytes.length} bytes, at most ${MAX_REQUEST_BYTES} are accepted`,
      "Use shorter texts, or several requests",
    );
  return bytes;
};
