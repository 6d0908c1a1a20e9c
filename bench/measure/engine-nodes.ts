// Forms a cluster of tswarm or Swarm through the Engine API.
import { readFileSync } from "node:fs";
import { testImages } from "#test-cluster/harness/images/images.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import type { NodeLayout } from "#test-cluster/harness/namespaces/layout.ts";
import { type EngineClient, engineClient } from "./engine-client.ts";
import type { Orchestrator } from "./orchestrators.ts";
import { IMAGE } from "./tasks.ts";
import { until } from "./timing.ts";

export const MANAGERS = 3;
const LISTEN_ADDRESS = "0.0.0.0:2377";
/** A manager may forward a request to a leader that is lost, and never answer. */
const POLL_TIMEOUT_MS = 1_000;

export type Role = "Manager" | "Worker";

export type EngineNode = {
  readonly ID: string;
  readonly Description?: { readonly Hostname?: string };
  readonly Status: { readonly State: string };
  readonly ManagerStatus?: { readonly Leader?: boolean; readonly Reachability: string };
};

export const listNodes = (manager: EngineClient): Promise<EngineNode[]> => manager.get("/nodes", POLL_TIMEOUT_MS);

export const findNode = async (manager: EngineClient, node: NodeLayout): Promise<EngineNode | undefined> =>
  (await listNodes(manager)).find(({ Description }) => Description?.Hostname === node.name);

export const untilReady = (manager: EngineClient, node: NodeLayout, role: Role): Promise<void> =>
  until(`${node.name} is ready`, async () => {
    const listed = await findNode(manager, node);
    // In older commits the list can keep an outdated reachability.
    const found = listed && (await manager.get<EngineNode>(`/nodes/${listed.ID}`, POLL_TIMEOUT_MS));
    return found?.Status.State === "ready" && (role === "Worker" || found.ManagerStatus?.Reachability === "reachable");
  });

/** Creates a cluster, and waits until its node is ready. */
export const initCluster = async (node: NodeLayout): Promise<void> => {
  const client = engineClient(node);
  await client.post("/swarm/init", { ListenAddr: LISTEN_ADDRESS, AdvertiseAddr: node.ipv4 });
  await untilReady(client, node, "Manager");
};

/** Adds a node to the cluster of `first`, and waits until it is ready. */
export const joinCluster = async (node: NodeLayout, first: NodeLayout, role: Role): Promise<void> => {
  const manager = engineClient(first);
  const { JoinTokens } = await manager.get<{ JoinTokens: Record<Role, string> }>("/swarm");
  await engineClient(node).post("/swarm/join", {
    ListenAddr: LISTEN_ADDRESS,
    AdvertiseAddr: node.ipv4,
    RemoteAddrs: [`${first.ipv4}:2377`],
    JoinToken: JoinTokens[role],
  });
  await untilReady(manager, node, role);
};

export const roleOf = (hosts: TestCluster, node: NodeLayout): Role =>
  hosts.layout.nodes.indexOf(node) < MANAGERS ? "Manager" : "Worker";

/** Forms a cluster of all hosts, and loads the image of idle services on each. Returns a client of the first manager. */
export const startCluster = async (system: Orchestrator, hosts: TestCluster): Promise<EngineClient> => {
  const { nodes } = hosts.layout;
  const first = nodes[0]!;
  for (const node of nodes) await system.start(hosts, node);
  await initCluster(first);
  system.trustNetwork(first);
  for (const node of nodes.slice(1)) await joinCluster(node, first, roleOf(hosts, node));
  const archive = readFileSync(testImages.find(({ name }) => name === IMAGE)!.archive);
  for (const node of nodes) {
    const client = engineClient(node);
    await client.post("/images/load?quiet=1", archive);
    // A load that fails has the status 200 too.
    await client.get(`/images/${IMAGE}/json`);
  }
  return engineClient(first);
};
