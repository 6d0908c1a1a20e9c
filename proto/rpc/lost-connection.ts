// Apart from status.ts, because tsctl does not load the gRPC library.
import type { TswarmError } from "#base/errors.ts";

export const LOST = "the connection was lost";

/** Whether a connection was lost while the server may have worked on the request, here or between two managers. */
export const isLostConnection = ({ code, message }: TswarmError): boolean =>
  code === "unavailable" && message.includes(LOST);
