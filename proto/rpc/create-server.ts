import { Server, type ServerOptions } from "@grpc/grpc-js";
import { prepareGrpc } from "#proto/rpc/prepare-grpc.ts";
import { MAX_REQUEST_BYTES } from "#proto/rpc/request.ts";

/** Creates a gRPC server that accepts all requests that clients may send, unless `limits` are lower. */
export const createGrpcServer = (limits: ServerOptions = {}): Server => {
  prepareGrpc();
  return new Server({
    "grpc.max_receive_message_length": MAX_REQUEST_BYTES,
    // These statistics cost memory for each connection and time for each message, and nothing reads them.
    "grpc.enable_channelz": 0,
    ...limits,
  });
};
