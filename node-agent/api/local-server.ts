// The gRPC server on the agent's local socket, which tsctl uses.

import type { Server } from "@grpc/grpc-js";
import { createLocalService, type LocalOptions } from "#node-agent/api/local-service.ts";
import type { StreamContext } from "#node-agent/api/streams/stream-context.ts";
import { type BuildNetworkOptions, createBuildNetworks } from "#node-agent/build/build-network.ts";
import { ControlDefinition } from "#proto/gen/control.ts";
import { NodeLocalDefinition } from "#proto/gen/node.ts";
import { QuorumDefinition } from "#proto/gen/quorum.ts";
import { WITH_IMAGES } from "#proto/model/image-calls.ts";
import { createGrpcServer } from "#proto/rpc/create-server.ts";
import { addService, type ServiceOptions } from "#proto/rpc/server.ts";

export type LocalServerOptions = LocalOptions & {
  readonly networking: BuildNetworkOptions["networking"];
  readonly logger: BuildNetworkOptions["logger"];
  readonly streams: StreamContext;
};

/**
 * Creates the server without starting it. The agent serves requests about this node and its containers itself. It forwards
 * requests about the cluster to a manager.
 */
export const createLocalServer = (options: LocalServerOptions, own: ServiceOptions["own"] = {}): Server => {
  const server = createGrpcServer();
  const forwardTo = async (method: string) => {
    if (WITH_IMAGES.has(method)) await Promise.all([options.imagesReported(), options.tags.recorded()]);
    return options.node.control();
  };
  const nodeId = () => options.node.info().nodeId;
  const buildNetworks = createBuildNetworks({ ...options, nodeId, manager: () => forwardTo("runContainer") });
  addService(server, NodeLocalDefinition, createLocalService(options, buildNetworks), { isForUsers: true });
  addService(server, ControlDefinition, undefined, { forwardTo, own });
  addService(server, QuorumDefinition, undefined, { forwardTo });
  return server;
};
