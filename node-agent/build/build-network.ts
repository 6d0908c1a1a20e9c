// Connects the RUN instructions of a build to a network. Addresses, names and firewall rules belong to containers. So the build gets
// a standalone container that only waits, and its steps use the network namespace of that one.
import { closeSync, constants, existsSync, openSync } from "node:fs";
import { isIP } from "node:net";
import { join } from "node:path";
import { Readable } from "node:stream";
import { fieldError, TswarmError } from "#base/errors.ts";
import { makeNode } from "#base/linux/special-files.ts";
import type { Logger } from "#base/log.ts";
import { tarEnd } from "#base/node/tar/write-header.ts";
import { BRIDGE_PREFIX } from "#net/model/option-values.ts";
import type { ResolvConfInput } from "#node-agent/containers/runtime/etc-texts.ts";
import type { ContainerSpec } from "#node-agent/containers/runtime/runtime.ts";
import type { Networking } from "#node-agent/network/reconciler/networking.ts";
import { createImage } from "#node-agent/storage/images/create-image.ts";
import { nodeArchitecture } from "#node-agent/storage/images/platform.ts";
import type { ImageStore } from "#node-agent/storage/images/store.ts";
import { ControlDefinition, RunContainerRequest } from "#proto/gen/control.ts";
import type { BuildStart, ListContainersResponse, WatchContainersResponse } from "#proto/gen/node.ts";
import { NetworkSpec, type Task, TaskState } from "#proto/gen/types.ts";
import { AUTO_REMOVE_LABEL } from "#proto/model/container.ts";
import { createClient } from "#proto/rpc/client.ts";

export type StepNetwork = {
  readonly netns: ContainerSpec["netns"];
  readonly dns: ResolvConfInput["network"];
  /** The address for which "host-gateway" stands. */
  readonly hostGateway: string;
};

export type BuildNetworks = {
  /**
   * Connects a build to a network until `undo` is disposed of.
   * @param createFolder returns a name and a folder in memory that last as long
   */
  connect(
    start: Pick<BuildStart, "network" | "limits">,
    createFolder: () => { readonly id: string; readonly memory: string },
    undo: AsyncDisposableStack,
    signal: AbortSignal,
  ): Promise<StepNetwork>;
};

/** Throws `invalid` unless each entry is "name:address". An IPv6 address may be in brackets. */
export const checkHosts = (hosts: readonly string[]): void => {
  for (const entry of hosts) {
    const [, address = ""] = /^[^\s:#\p{Cc}]+:\[?(.*?)\]?$/u.exec(entry) ?? [];
    if (address !== "host-gateway" && isIP(address) === 0)
      throw fieldError("invalid", "hosts", `"${entry}" is not a name with an address`, "Write it as db:192.0.2.1");
  }
};

export type BuildNetworkOptions = {
  readonly images: Pick<ImageStore, "receive" | "remove">;
  readonly containers: {
    list(ref: string): ListContainersResponse;
    watch(id: string, signal: AbortSignal): AsyncIterable<WatchContainersResponse>;
  };
  readonly networking: Pick<Networking, "namespaceOf" | "hostGateway">;
  readonly nodeId: () => string;
  readonly logger: Logger;
  /** The connection to a manager that knows the present images of this node. */
  readonly manager: () => Promise<Parameters<typeof createClient>[1]>;
};

/**
 * Ends when the agent closes the FIFO, so the container is removed even if the agent is killed. The shell opens it for writing first,
 * because otherwise it would wait forever if the agent has ended already.
 */
const WAIT = "exec 3<>/fifo 4</fifo 3>&-; read -r line <&4; exit 0";

/** Most systems have links to /usr here. */
const PROGRAMS = ["/usr", "/bin", "/sbin", "/lib", "/lib64"];

/** The container has an image without files, and the node's programs. */
const containerRequest = (network: string, node: string, image: string, fifo: string, name: string) =>
  RunContainerRequest.fromPartial({
    name,
    node,
    spec: {
      networks: [{ target: network }],
      drainMs: 0,
      container: {
        image,
        imageDigest: image,
        command: ["/bin/sh", "-c", WAIT],
        labels: { [AUTO_REMOVE_LABEL]: "true" },
        capDrop: ["ALL"],
        mounts: [
          ...PROGRAMS.filter(existsSync).map((path) => ({ type: "bind", source: path, target: path, readOnly: true })),
          { type: "bind", source: fifo, target: "/fifo" },
        ],
      },
    },
  });

const createEmptyImage = (images: BuildNetworkOptions["images"], network: string): Promise<string> =>
  createImage(images, {
    name: "",
    layer: Readable.from([tarEnd()]),
    settings: {},
    architecture: nodeArchitecture,
    author: "",
    comment: `connects a build to the network ${network}`,
    createdBy: "",
  });

/** The network of deployers' builds on one node. Its containers can't reach each other. */
const USERS_NETWORK = "tswarm-builds";

const usersNetwork = (node: string): NetworkSpec =>
  NetworkSpec.fromPartial({
    annotations: { name: USERS_NETWORK },
    driver: "bridge",
    options: { [`${BRIDGE_PREFIX}enable_icc`]: "false" },
    ipv4: true,
    node,
  });

const notConnected = (problem: string): TswarmError =>
  fieldError("invalid", "network", `failed to connect the build: ${problem.replace(/\.$/, "")}`, "Use another network");

export const createBuildNetworks = (options: BuildNetworkOptions): BuildNetworks => {
  const { images, containers, networking, logger } = options;
  /** What could not be removed is no reason to fail the build. `tsctl system prune` removes it. */
  const warn = (error: unknown): void => logger.warn("failed to clean up after the network of a build", { error });
  const control = async () => createClient(ControlDefinition, await options.manager());

  const untilRunning = async (id: string, signal: AbortSignal): Promise<Task> => {
    let problem = "its container was removed";
    // The node may not know the new container yet, so this watches all of them.
    for await (const { task, removed } of containers.watch("", signal)) {
      if (task?.id !== id) continue;
      const { state = TaskState.TASK_NEW, error = "" } = task.status ?? {};
      if (state === TaskState.TASK_RUNNING) return task;
      problem = error || problem;
      if (removed || state > TaskState.TASK_RUNNING) break;
    }
    if (signal.aborted) throw new TswarmError("cancelled", "the build was cancelled");
    throw notConnected(problem);
  };

  const networkOf = (owner: Task): StepNetwork => {
    const netns = networking.namespaceOf(owner);
    const hostGateway = networking.hostGateway(owner);
    if (netns === "host") return { netns, dns: "host", hostGateway };
    return { netns: { ...netns, isJoined: true }, dns: "clusterDns", hostGateway };
  };

  const removeContainer = async (id: string, signal: AbortSignal): Promise<void> => {
    // Without a manager this fails, and the container ends by itself.
    await (await control()).removeContainer({ ref: id, force: true });
    // The client's next request may remove the network.
    for await (const _ of containers.watch(id, signal));
  };

  const ensureUsersNetwork = async (): Promise<string> => {
    await (await control()).createNetwork({ spec: usersNetwork(options.nodeId()) }).catch((error) => {
      if (TswarmError.from(error).code !== "name_conflict") throw error;
    });
    return USERS_NETWORK;
  };

  return {
    async connect({ network, limits }, createFolder, undo, signal) {
      const name = limits && network === "" ? await ensureUsersNetwork() : network;
      const hostGateway = networking.hostGateway();
      if (name === "" || name === "host") return { netns: "host", dns: "host", hostGateway };
      if (name === "none") return { netns: { path: "" }, dns: "none", hostGateway };
      const folder = createFolder();
      const image = await createEmptyImage(images, name);
      undo.defer(() => images.remove(image, { force: true, inUse: () => false }).then(() => {}, warn));
      const fifo = join(folder.memory, "network.fifo");
      makeNode(fifo, constants.S_IFIFO | 0o600, 0, 0);
      undo.adopt(openSync(fifo, constants.O_RDWR), closeSync);
      const request = containerRequest(name, options.nodeId(), image, fifo, folder.id);
      const { id, nodeId, status } = (await (await control()).runContainer(request)).task!;
      undo.defer(() => removeContainer(id, signal).catch(warn));
      // For example, the network has no free address. The node does not learn of such a container.
      if (nodeId === "" && status?.error) throw notConnected(status.error);
      const task = await untilRunning(id, signal);
      return networkOf(task.networkOwner === "" ? task : containers.list(task.networkOwner).tasks[0]!);
    },
  };
};
