// The two systems that benchmarks compare. Once their daemons run, the same requests drive both.
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { type TestCluster, tsctl } from "#test-cluster/harness/namespaces/cluster.ts";
import type { NodeLayout } from "#test-cluster/harness/namespaces/layout.ts";
import { startInNode } from "#test-cluster/harness/namespaces/namespace-hosts.ts";
import { prepareDockerd } from "./dockerd.ts";
import { engineClient } from "./engine-client.ts";
import { secondsFor, until } from "./timing.ts";

const START_MS = 120_000;

export type Orchestrator = {
  readonly name: string;
  /** Starts the daemon of a new host. Returns the seconds until its Engine API answers. */
  start(hosts: TestCluster, node: NodeLayout): Promise<number>;
  /** Lets a new cluster of this node send its overlays unencrypted, so that both systems do the same work. */
  trustNetwork(node: NodeLayout): void;
};

const untilAnswering = (node: NodeLayout): Promise<void> =>
  until(`the daemon of ${node.name} answers`, async () => (await engineClient(node).get("/_ping")) === "OK", START_MS);

export const TSWARM: Orchestrator = {
  name: "tswarm",
  start: (hosts, node) => secondsFor(() => hosts.startAgent(node.name).then(() => untilAnswering(node))),
  trustNetwork: (node) => void tsctl(node, "cluster", "update", "--trusted-network"),
};

export const SWARM: Orchestrator = {
  name: "Swarm",
  trustNetwork() {},
  async start(hosts, node) {
    const command = prepareDockerd(hosts, node.name);
    try {
      return await secondsFor(() => {
        startInNode(node, command, "dockerd.log");
        return untilAnswering(node);
      });
    } catch (cause) {
      const lastLine = readFileSync(join(node.dir, "dockerd.log"), "utf8").trim().split("\n").at(-1);
      throw new Error(`dockerd did not start: ${lastLine}`, { cause });
    }
  },
};
