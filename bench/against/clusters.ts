// The cluster of one side. It is formed through the Engine API, as in the comparisons with Swarm.
import { ControlDefinition } from "#proto/gen/control.ts";
import { createClient, openChannel } from "#proto/rpc/client.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { type Control, withHosts } from "../measure/cluster.ts";
import type { EngineClient } from "../measure/engine-client.ts";
import { MANAGERS, startCluster } from "../measure/engine-nodes.ts";
import { TSWARM } from "../measure/orchestrators.ts";
import { secondsSince } from "../measure/timing.ts";
import type { Side } from "./group.ts";

export type Managers = Side & {
  readonly hosts: TestCluster;
  /** Both are clients of the first node. */
  readonly manager: EngineClient;
  readonly control: Control;
  readonly startSeconds: number;
};

/** Unlike `withCluster`, it loads only busybox. Larger images would take much of a pair's time. */
export const withManagers = (
  side: Side,
  use: (managers: Managers) => Promise<void>,
  nodes = MANAGERS,
): Promise<void> => {
  const start = async (hosts: TestCluster): Promise<void> => {
    const began = performance.now();
    const startAgent = (name: string): Promise<void> => hosts.startAgentOf(side.build.root, name);
    const manager = await startCluster(TSWARM, { ...hosts, startAgent });
    const startSeconds = secondsSince(began);
    const channel = openChannel(`unix:${hosts.layout.nodes[0]!.socket}`);
    try {
      await use({ ...side, hosts, manager, control: createClient(ControlDefinition, channel), startSeconds });
    } finally {
      channel.close();
    }
  };
  return withHosts(nodes, start, side.identity);
};
