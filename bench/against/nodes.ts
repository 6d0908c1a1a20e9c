// Figures of three managers without services, as in bench/lifecycle.ts and bench/memory.ts.
import { sleep } from "#test-cluster/harness/namespaces/system.ts";
import { engineClient } from "../measure/engine-client.ts";
import { listNodes, MANAGERS } from "../measure/engine-nodes.ts";
import { createOverlay } from "../measure/engine-services.ts";
import { memoryMibOf } from "../measure/managers/meter.ts";
import { secondsFor, secondsSince, until } from "../measure/timing.ts";
import { type Managers, withManagers } from "./clusters.ts";
import { type Figure, type Group, inTurns, withBoth } from "./group.ts";

const START: Figure = { title: "start and join three managers, and load an image", unit: "s" };
const MEMORY: Figure = { title: "RSS of an idle manager node", unit: "MiB" };
const NETWORK: Figure = { title: "create an overlay network", unit: "ms" };
const FAIL_OVER: Figure = { title: "first write after the leader is killed", unit: "ms" };
const SETTLE_MS = 5_000;

const measureMemory = async ({ hosts, record }: Managers): Promise<void> => {
  const pids = hosts.layout.nodes.flatMap(({ name }) => [hosts.agentPid(name), hosts.managerPid(name)]);
  record(MEMORY, pids.reduce((sum, pid) => sum + memoryMibOf(pid), 0) / MANAGERS);
};

const measureNetwork = async ({ manager, record }: Managers): Promise<void> => {
  const began = performance.now();
  const id = await createOverlay(manager, "bench");
  record(NETWORK, 1000 * secondsSince(began));
  await manager.delete(`/networks/${id}`);
};

const measureFailOver = async ({ hosts, manager, record }: Managers): Promise<void> => {
  const leader = (await listNodes(manager)).find(({ ManagerStatus }) => ManagerStatus?.Leader)!.Description!.Hostname!;
  const survivor = engineClient(hosts.layout.nodes.find(({ name }) => name !== leader)!);
  const pid = hosts.managerPid(leader);
  if (pid === 0) throw new Error("the leader is not running");
  // A write that seemed to fail may have taken its name.
  let attempts = 0;
  const write = (): Promise<boolean> =>
    survivor.post("/configs/create", { Name: `bench${attempts++}`, Data: btoa("x") }).then(() => true);
  process.kill(pid, "SIGKILL");
  record(FAIL_OVER, 1000 * (await secondsFor(() => until("a write is accepted", write, 30_000))));
  // Its agent would start the manager again during the other build's turn.
  await hosts.kill(leader);
};

export const NODES: Group = {
  figures: [START, MEMORY, NETWORK, FAIL_OVER],
  seconds: 120,
  measurePair: (sides) =>
    withBoth(sides, withManagers, async (both) => {
      for (const { record, startSeconds } of both) record(START, startSeconds);
      await sleep(SETTLE_MS);
      await inTurns(both, 1, measureMemory);
      await inTurns(both, 20, measureNetwork);
      await inTurns(both, 1, measureFailOver);
    }),
};
