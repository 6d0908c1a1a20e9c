import { Server, type ServerOptions } from "@grpc/grpc-js";
import { MAX_REQUEST_BYTES } from "#proto/rpc/request.ts";
import { deferResets } from "#proto/rpc/reset-stream.ts";

/** Creates a gRPC server that accepts all requests that clients may send, unless `limits` are lower. */
export const createGrpcServer = (limits: ServerOptions = {}): Server => {
  deferResets();
  return new Server({
    "grpc.max_receive_message_length": MAX_REQUEST_BYTES,
    // These statistics cost memory for each connection and time for each message, and nothing reads them.
    "grpc.enable_channelz": 0,
    ...limits,
  });
};
