// The gRPC server on the agent's local socket, which tsctl uses.
import type { Server } from "@grpc/grpc-js";
import { createLocalService, type LocalOptions } from "#node-agent/api/local-service.ts";
import { ownContainerCalls } from "#node-agent/api/own-containers.ts";
import { type BuildNetworkOptions, createBuildNetworks } from "#node-agent/build/build-network.ts";
import type { StreamContext } from "#node-agent/streams/stream-context.ts";
import { ControlDefinition } from "#proto/gen/control.ts";
import { NodeLocalDefinition } from "#proto/gen/node.ts";
import { QuorumDefinition } from "#proto/gen/quorum.ts";
import { NodeRole } from "#proto/gen/types.ts";
import { createGrpcServer } from "#proto/rpc/create-server.ts";
import { addService } from "#proto/rpc/server.ts";

export type LocalServerOptions = LocalOptions & {
  readonly networking: BuildNetworkOptions["networking"];
  readonly logger: BuildNetworkOptions["logger"];
  readonly streams: StreamContext;
};

/** The managers look up the names of images in these calls. The client may have built or tagged one a moment ago. */
const WITH_IMAGES: ReadonlySet<string> = new Set<keyof ControlDefinition["methods"]>([
  "runContainer",
  "findImage",
  "createService",
  "updateService",
  "deployStack",
  "planStack",
]);

/**
 * Creates the server without starting it. The agent serves requests about this node and its containers itself. It forwards
 * requests about the cluster to a manager.
 */
export const createLocalServer = (options: LocalServerOptions): Server => {
  const server = createGrpcServer();
  const forwardTo = async (method: string) => {
    if (WITH_IMAGES.has(method)) await Promise.all([options.imagesReported(), options.tags.recorded()]);
    return options.node.control();
  };
  const nodeId = () => options.node.info().nodeId;
  const buildNetworks = createBuildNetworks({ ...options, nodeId, manager: () => forwardTo("runContainer") });
  addService(server, NodeLocalDefinition, createLocalService(options, buildNetworks), { isForUsers: true });
  const isManager = () => options.node.info().role === NodeRole.MANAGER;
  addService(server, ControlDefinition, undefined, { forwardTo, own: ownContainerCalls(options.streams, isManager) });
  addService(server, QuorumDefinition, undefined, { forwardTo });
  return server;
};
