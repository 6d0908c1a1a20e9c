// Converts between TswarmErrors and gRPC statuses. A trailer contains the details: code, field, reason and remedy.
import { Metadata, type ServiceError, status } from "@grpc/grpc-js";
import { type ErrorCode, TswarmError } from "#base/errors.ts";
import { ErrorDetail } from "#proto/gen/control.ts";
import { fromErrorDetail, fromStatus, shorten, TRAILER, toErrorDetail } from "#proto/rpc/error-detail.ts";
import { LOST } from "#proto/rpc/lost-connection.ts";

const MAX_STATUS_MESSAGE = 300;

const STATUS: Readonly<Record<ErrorCode, status>> = {
  invalid: status.INVALID_ARGUMENT,
  not_found: status.NOT_FOUND,
  name_conflict: status.ALREADY_EXISTS,
  conflict: status.FAILED_PRECONDITION,
  stale_version: status.ABORTED,
  exhausted: status.RESOURCE_EXHAUSTED,
  unauthenticated: status.UNAUTHENTICATED,
  forbidden: status.PERMISSION_DENIED,
  removed: status.PERMISSION_DENIED,
  not_leader: status.UNAVAILABLE,
  unavailable: status.UNAVAILABLE,
  unknown_outcome: status.UNKNOWN,
  unsupported: status.UNIMPLEMENTED,
  cancelled: status.CANCELLED,
  timeout: status.DEADLINE_EXCEEDED,
  internal: status.INTERNAL,
};

/** The name of the gRPC status that an error of this code is sent with. */
export const statusOf = (code: ErrorCode): string => status[STATUS[code]];

/** Converts a thrown value to the error format of grpc-js. */
export const toServiceError = (thrown: unknown): { code: status; details: string; metadata: Metadata } => {
  const detail = toErrorDetail(thrown);
  const metadata = new Metadata();
  metadata.set(TRAILER, Buffer.from(ErrorDetail.encode(detail).finish()));
  // The status message is sent in a header, so it must be one short line. The trailer contains the whole message.
  return {
    code: STATUS[detail.code as ErrorCode],
    details: shorten(detail.message.split("\n", 1)[0] ?? "", MAX_STATUS_MESSAGE),
    metadata,
  };
};

const TRANSPORT: Readonly<Record<string, string>> = {
  ECONNREFUSED: "the connection was refused",
  EHOSTUNREACH: "there is no route to that host",
  ENETUNREACH: "there is no route to that network",
  ENOTFOUND: "the host's name is unknown",
  ETIMEDOUT: "the host does not answer",
};

/** Translates the text of a grpc-js transport error for users. The original mentions internals such as resolvers. */
const transportText = (details: string): string => {
  const [code = ""] = /\bE[A-Z]{4,}\b/.exec(details) ?? [];
  if (Object.hasOwn(TRANSPORT, code)) return TRANSPORT[code]!;
  if (details.startsWith("Deadline exceeded")) return "there was no answer in time";
  if (details.startsWith("Name resolution failed")) return TRANSPORT.ENOTFOUND!;
  return details
    .replace(/^No connection established\. Last error: (Error: )?/, "")
    .replace(/\.? Resolution note: .*$/s, "");
};

/**
 * The texts of grpc-js for a lost connection. If a server dies, its streams often close before the
 * connection does. grpc-js reports this as a reset stream, with status CANCELLED or INTERNAL, but it is a lost
 * connection like any other. A call that was cancelled by this process has the text "Cancelled on client".
 */
const LOST_TEXTS = /^(Call cancelled$|Connection dropped$|Received RST_STREAM)|\b(ECONNRESET|EPIPE)\b/;

/**
 * Whether a call failed because this host has no route to the other one. Such a call can be repeated when routes
 * change.
 */
export const isWithoutRoute = (error: TswarmError): boolean => {
  for (let cause: unknown = error.cause; cause instanceof Error; cause = cause.cause)
    if (/\bE(HOST|NET)UNREACH\b/.test(cause.message)) return true;
  return false;
};

/** Converts an error of grpc-js. Uses the details in the trailer if there are any, else the gRPC status. */
export const fromServiceError = (error: ServiceError): TswarmError => {
  const trailer = error.metadata?.get(TRAILER)[0];
  if (trailer instanceof Buffer) return fromErrorDetail(ErrorDetail.decode(trailer));
  const details = error.details || error.message;
  if (LOST_TEXTS.test(details)) return new TswarmError("unavailable", LOST, { cause: error });
  return fromStatus(error.code, transportText(details), error);
};

/** The error of a forwarded call for its caller. A trailer stays as it is, because a newer version may have written it. */
export const forwardedError = (error: ServiceError): ReturnType<typeof toServiceError> =>
  error.metadata.get(TRAILER).length > 0 ? error : toServiceError(fromServiceError(error));
