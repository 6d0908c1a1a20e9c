// Finds out the version of a client, so that managers can refuse its changes of specs if it is too old.
import type { Metadata } from "@grpc/grpc-js";
import { fieldError } from "#base/errors.ts";
import { CLIENT_VERSION_HEADER } from "#proto/rpc/definition.ts";

/**
 * The cluster version of the client that has sent these headers. Undefined if it is unknown. Throws `invalid`.
 *
 * gRPC libraries send a user agent. A client with neither header is the oldest tsctl. A forwarded call has the user agent of
 * grpc-js, so the first server must add the version.
 */
export const clientVersionOf = (headers: Metadata): number | undefined => {
  const [written] = headers.get(CLIENT_VERSION_HEADER);
  if (written === undefined) return headers.get("user-agent").length > 0 ? undefined : 1;
  if (/^[1-9]\d{0,8}$/.test(String(written))) return Number(written);
  throw fieldError(
    "invalid",
    CLIENT_VERSION_HEADER,
    "it is not a cluster version",
    "Send a number from 1, or leave it out",
  );
};
