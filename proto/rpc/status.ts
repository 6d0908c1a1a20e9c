// Converts between TswarmErrors and gRPC statuses. A trailer contains the details: code, field, reason and remedy.
import { Metadata, type ServiceError, status } from "@grpc/grpc-js";
import { type ErrorCode, type ErrorInfo, TswarmError } from "#base/errors.ts";
import { ErrorDetail } from "#proto/gen/control.ts";
import { CODE_OF_STATUS } from "#proto/rpc/codes.ts";
import { LOST } from "#proto/rpc/lost-connection.ts";

const TRAILER = "tswarm-error-bin";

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

/**
 * Limits for the length of errors. They can quote user input of several megabytes, but must fit into the trailers of a
 * call: Node.js ends a call with a protocol error if these exceed 64 KiB.
 */
const MAX_MESSAGE = 4_000;
const MAX_FIELD = 300;
const MAX_ISSUES = 20;

/** Removes the middle of a long text. The start describes the problem and the end what to do. */
const shorten = (text: string, length: number): string =>
  text.length <= length ? text : `${text.slice(0, length / 2)}…${text.slice(-length / 2)}`;

const shortInfo = (info: ErrorInfo | undefined): ErrorInfo | undefined =>
  info && { ...info, args: Object.fromEntries(Object.entries(info.args).map(([k, v]) => [k, shorten(v, MAX_FIELD)])) };

/** Converts a thrown value to a message. Also used in streams that report errors as messages. */
export const toErrorDetail = (thrown: unknown): ErrorDetail => {
  const error = TswarmError.from(thrown);
  return {
    code: error.code,
    message: shorten(error.message, MAX_MESSAGE),
    issues: error.issues.slice(0, MAX_ISSUES).map(({ field, reason, remedy, info }) => ({
      field: shorten(field, MAX_FIELD),
      reason: shorten(reason, MAX_FIELD),
      remedy: shorten(remedy, MAX_FIELD),
      info: shortInfo(info),
    })),
    info: shortInfo(error.info),
    retryable: error.retryable,
    leaderAddr: error.leaderAddr ?? "",
  };
};

/** The reverse of `toErrorDetail`. Codes that this version doesn't know become `internal`. */
export const fromErrorDetail = (detail: ErrorDetail): TswarmError =>
  new TswarmError(detail.code in STATUS ? (detail.code as ErrorCode) : "internal", detail.message, {
    issues: detail.issues,
    info: detail.info,
    retryable: detail.retryable,
    ...(detail.leaderAddr === "" ? {} : { leaderAddr: detail.leaderAddr }),
  });

/** Converts a thrown value to the error format of grpc-js. */
export const toServiceError = (thrown: unknown): { code: status; details: string; metadata: Metadata } => {
  const detail = toErrorDetail(thrown);
  const metadata = new Metadata();
  metadata.set(TRAILER, Buffer.from(ErrorDetail.encode(detail).finish()));
  // The status message is sent in a header, so it must be one short line. The trailer contains the whole message.
  return {
    code: STATUS[detail.code as ErrorCode],
    details: shorten(detail.message.split("\n", 1)[0] ?? "", MAX_FIELD),
    metadata,
  };
};

const TRANSPORT: Readonly<Record<string, string>> = {
  ECONNREFUSED: "the connection was refused",
  ECONNRESET: LOST,
  EPIPE: LOST,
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
  if (details === "Connection dropped") return LOST;
  return details
    .replace(/^No connection established\. Last error: (Error: )?/, "")
    .replace(/\.? Resolution note: .*$/s, "");
};

/**
 * Converts the status of a grpc-js error without our trailer. If a server dies, its streams often close before the
 * connection does. grpc-js reports this as a reset stream, with status CANCELLED or INTERNAL, but it is a lost
 * connection like any other. A call that was cancelled by this process has the text "Cancelled on client".
 */
export const transportStatus = ({ code, details }: Pick<ServiceError, "code" | "details">) =>
  details === "Call cancelled" || details.startsWith("Received RST_STREAM")
    ? { code: status.UNAVAILABLE, details: LOST }
    : { code, details: transportText(details) };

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
  const { code, details } = transportStatus({ code: error.code, details: error.details || error.message });
  return new TswarmError(CODE_OF_STATUS[code] ?? "internal", details, { cause: error });
};
