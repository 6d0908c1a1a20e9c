import { setImmediate } from "node:timers/promises";
import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { readCluster } from "#dashboard/server/read-cluster.ts";
import type { Cluster } from "#dashboard/server/sources.ts";
import { QuorumStatusResponse } from "#proto/gen/quorum.ts";

/** An empty cluster with a leader, in which the first examinations of the nodes are interrupted. */
const interrupted = (times: number): Cluster => {
  let left = times;
  const empty = async () => ({ nodes: [], networks: [], tasks: [], services: [] });
  async function* stream(_: unknown, { signal }: { signal: AbortSignal }) {
    yield { events: [], flows: [], error: "" };
    while (!signal.aborted) await setImmediate();
  }
  const control = {
    ...{ listNodes: empty, listNetworks: empty, listTasks: empty, listServices: empty, watch: stream, flows: stream },
    async *doctor() {
      await setImmediate();
      if (left-- > 0) throw new TswarmError("unavailable", "the connection was lost");
      yield* [];
    },
  };
  const status = async () => QuorumStatusResponse.fromPartial({ leaderNodeId: "a", members: [{ leader: true }] });
  const calls = { control: async () => control, quorum: async () => ({ status }) };
  return { ...calls, now: () => 1_000, sleep: () => setImmediate() } as unknown as Cluster;
};

describe("reading the cluster once", () => {
  it("begins again if the leader changes meanwhile, but not for ever", async () => {
    expect(await readCluster(interrupted(2))).to.include({ isComplete: true });
    expect(await readCluster(interrupted(3)).catch((error) => error.message)).to.equal("the connection was lost");
  });
});
