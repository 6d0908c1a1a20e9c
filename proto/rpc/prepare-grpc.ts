import { setDefaultHighWaterMark } from "node:stream";
import { deferResets } from "#proto/rpc/reset-stream.ts";

/** Sets what grpc-js has no option for. It applies to the whole thread. */
export const prepareGrpc = (): void => {
  deferResets();
  // Each call would buffer 16 messages in both directions, which are 8 MiB on each hop of a large stream.
  setDefaultHighWaterMark(true, 2);
};
