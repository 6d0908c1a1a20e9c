// Apart from status.ts, because tsctl does not load the gRPC library.
import { TswarmError } from "#base/errors.ts";
import { coded } from "#proto/model/reasons.ts";
import type { MethodDefinition, RpcDefinition } from "#proto/rpc/definition.ts";

export const LOST = coded("connection_lost", {});

/** Whether a connection was lost while the server may have worked on the request, here or between two managers. */
export const isLostConnection = ({ code, info }: TswarmError): boolean =>
  code === "unavailable" && info?.code === LOST.info.code;

/** Nodes call the other services, and have their own rules for repeating a request. */
const FOR_USERS = /\.(Control|NodeLocal)$/;
const READS = /^(Get|List|Find|Inspect|Plan)[A-Z]|^(Info|Processes|DiskUsage)$/;

/** Whether a unary request changes nothing. Some methods read or write, depending on a field. */
export const isRead = ({ name }: MethodDefinition, request: unknown): boolean => {
  const { rotate, rotateWorker, rotateManager, plan } = request as Readonly<Record<string, unknown>>;
  return plan === true || (READS.test(name) && !rotate && !rotateWorker && !rotateManager);
};

export const unknownOutcome = (cause: TswarmError): TswarmError =>
  new TswarmError(
    "unknown_outcome",
    `${cause.message}. The outcome is unknown: the change may or may not have been committed. Look before repeating it.`,
    { cause },
  );

/** The error of a failed unary call: `unknown_outcome` if the connection was lost during a change. */
export const errorOfCall = (
  { fullName }: RpcDefinition,
  method: MethodDefinition,
  request: unknown,
  error: unknown,
): unknown => {
  const isLost = error instanceof TswarmError && isLostConnection(error);
  return isLost && FOR_USERS.test(fullName) && !isRead(method, request) ? unknownOutcome(error) : error;
};
