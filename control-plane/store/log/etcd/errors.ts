// What a failed call means. etcd and grpc-js tell some cases apart only by their texts.
import { type ServiceError, status } from "@grpc/grpc-js";
import { TswarmError } from "#base/errors.ts";
import { fromServiceError } from "#proto/rpc/status.ts";

export type Failure =
  /** The request was not sent, or the member turned it away. Another attempt may succeed. */
  | "unreachable"
  /** Another attempt may succeed, but this one may take effect too, even later. */
  | "unanswered"
  /** The write that exceeds the quota gets this error, and may take effect nevertheless. */
  | "full"
  | "compacted"
  | "future revision"
  | "no such lease"
  | "too large"
  | "refused";

/**
 * The commands that free space. `--physical` waits until the compaction is done, because defrag would otherwise find nothing to free.
 * @param revision etcd's present one, if it is known
 */
export const fullText = (revision: number | undefined): string =>
  `etcd is full: its database has reached the quota. Run \`etcdctl compact --physical ${revision ?? "REVISION"}\` and ` +
  "`etcdctl defrag --cluster --command-timeout=5m`, or raise --quota-backend-bytes. Then run `etcdctl alarm disarm`";

export class EtcdError extends TswarmError {
  readonly failure: Failure;
  readonly isTransient: boolean;

  constructor(failure: Failure, message: string, cause?: unknown) {
    super("unavailable", message, { cause });
    this.failure = failure;
    this.isTransient = failure === "unreachable" || failure === "unanswered";
  }
}

export const failureOf = (error: unknown): Failure | undefined =>
  error instanceof EtcdError ? error.failure : undefined;

/** For `catch`: passes on all other errors. */
export const ignoring =
  (failure: Failure) =>
  (error: unknown): undefined => {
    if (failureOf(error) !== failure) throw error;
  };

const BY_TEXT: readonly (readonly [RegExp, Failure])[] = [
  [/database space exceeded/, "full"],
  [/has been compacted/, "compacted"],
  [/is a future revision/, "future revision"],
  [/lease not found/, "no such lease"],
  [/request is too large|larger than max/, "too large"],
  [
    /^No connection established|^Channel closed before|^Name resolution failed|too many requests|not supported for learner/,
    "unreachable",
  ],
];

const REFUSALS: readonly status[] = [
  ...[status.INVALID_ARGUMENT, status.PERMISSION_DENIED, status.UNAUTHENTICATED],
  ...[status.OUT_OF_RANGE, status.UNIMPLEMENTED, status.DATA_LOSS],
];

/** Prefixes, timestamps, and advice about flags of Node.js. */
const NOISE = /^etcdserver: |^Error \[\w+\]: |; if the root CA .*| \(\d{4}-.*Z\)$/g;

const reasonOf = (error: ServiceError): string => {
  if (error.details.startsWith("Channel closed")) return "there is no connection";
  const [, tls] = /SSL routines:[^:]*:([^:]+)/.exec(error.details) ?? [];
  if (tls !== undefined) return `the TLS handshake failed (${tls})`;
  return fromServiceError(error).message.replace(NOISE, "");
};

export const etcdError = (error: ServiceError): EtcdError => {
  const known = BY_TEXT.find(([pattern]) => pattern.test(error.details))?.[1];
  const failure = known ?? (REFUSALS.includes(error.code) ? "refused" : "unanswered");
  return new EtcdError(failure, reasonOf(error), error);
};

/** The data in etcd does not continue what this process has read. Only a new start can tell what it holds. */
export const inconsistent = (reason: string, cause?: unknown): TswarmError =>
  new TswarmError("internal", `${reason}: the data in etcd was restored from a backup, or is damaged`, { cause });
