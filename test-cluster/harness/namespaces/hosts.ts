import type { ClusterLayout, NodeLayout } from "#test-cluster/harness/namespaces/layout.ts";

/** What differs between the kinds of hosts. The functions keep everything they need in the node's folder. */
export type Hosts = {
  /** Prepares what the hosts have in common, after the network namespace of the switch was created. */
  readonly prepare: (cluster: ClusterLayout, images: readonly string[]) => Promise<void>;
  /** Starts the host of a node and connects it to the switch. Its agent is not started. */
  readonly start: (cluster: ClusterLayout, node: NodeLayout) => Promise<void>;
  /** Starts the host again if it is off. */
  readonly boot: (cluster: ClusterLayout, node: NodeLayout) => Promise<void>;
  readonly command: (node: NodeLayout, command: readonly string[]) => string[];
  readonly startAgent: (node: NodeLayout, agent: readonly string[]) => Promise<void>;
  readonly agentPid: (node: NodeLayout) => number;
  readonly managerPid: (node: NodeLayout) => number;
  readonly kill: (node: NodeLayout) => Promise<void>;
};
