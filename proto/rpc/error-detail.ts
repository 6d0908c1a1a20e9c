// Errors as they cross gRPC. Apart from status.ts, because tsctl does not load grpc-js.
import { ERROR_CODES, type ErrorCode, type ErrorInfo, MAX_SHOWN_ISSUES, TswarmError } from "#base/errors.ts";
import { ErrorDetail } from "#proto/gen/control.ts";

export const TRAILER = "tswarm-error-bin";

/** Error codes by gRPC status (google.rpc.Code), for errors without our trailer, such as transport errors. */
const CODE_OF_STATUS: Readonly<Record<number, ErrorCode>> = {
  1: "cancelled",
  3: "invalid",
  4: "timeout",
  5: "not_found",
  6: "name_conflict",
  7: "forbidden",
  8: "exhausted",
  9: "conflict",
  10: "stale_version",
  12: "unsupported",
  14: "unavailable",
  16: "unauthenticated",
};

/**
 * Errors can quote user input of several megabytes, but must fit into the trailers of a call: Node.js ends a call with a
 * protocol error if these exceed 64 KiB, in base64.
 */
const MAX_BYTES = 32 << 10;
const MAX_MESSAGE = 4_000;

/** Removes the middle of a long text. The start describes the problem and the end what to do. */
export const shorten = (text: string, length: number): string =>
  text.length <= length ? text : `${text.slice(0, length / 2)}…${text.slice(-length / 2)}`.toWellFormed();

/**
 * Converts a thrown value to a message. Also used in streams that report errors as messages.
 * @param length of the texts and arguments of issues. It is reduced until all fit
 */
export const toErrorDetail = (thrown: unknown, length = 1_024): ErrorDetail => {
  const error = TswarmError.from(thrown);
  const shortInfo = (info: ErrorInfo | undefined): ErrorInfo | undefined =>
    info && { ...info, args: Object.fromEntries(Object.entries(info.args).map(([k, v]) => [k, shorten(v, length)])) };
  const detail = {
    code: error.code,
    message: shorten(error.message, MAX_MESSAGE),
    issues: error.issues.slice(0, MAX_SHOWN_ISSUES).map(({ field, reason, remedy, info }) => ({
      field: shorten(field, length),
      reason: shorten(reason, length),
      remedy: shorten(remedy, length),
      info: shortInfo(info),
    })),
    info: shortInfo(error.info),
    retryable: error.retryable,
    leaderAddr: error.leaderAddr ?? "",
  };
  if (ErrorDetail.encode(detail).finish().length <= MAX_BYTES) return detail;
  // An error from another node may have any number of arguments.
  return length > 32 ? toErrorDetail(error, length / 2) : { ...detail, issues: [], info: undefined };
};

/** The reverse of `toErrorDetail`. Codes that this version doesn't know become `internal`. */
export const fromErrorDetail = (detail: ErrorDetail): TswarmError =>
  new TswarmError(Object.hasOwn(ERROR_CODES, detail.code) ? (detail.code as ErrorCode) : "internal", detail.message, {
    issues: detail.issues,
    info: detail.info,
    retryable: detail.retryable,
    ...(detail.leaderAddr === "" ? {} : { leaderAddr: detail.leaderAddr }),
  });

/** Converts a gRPC status that came without our trailer. */
export const fromStatus = (status: number, message: string, cause?: unknown): TswarmError =>
  new TswarmError(CODE_OF_STATUS[status] ?? "internal", message, { cause });
