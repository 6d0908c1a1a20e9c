import { expect } from "chai";
import { networkRoutes } from "#engine-api/routes/networks.ts";
import { fakeApi, fakeCall } from "#engine-api/testing/fake-api.ts";
import { Network, Task, TaskState } from "#proto/gen/types.ts";
import { containerId } from "#proto/model/container-id.ts";

const [FRONT, BACK, GONE, GONE_TOO] = ["mi", "ba", "go", "to"].map((start) => start.padEnd(25, "x"));
const networks = Object.entries({ front: FRONT, back: BACK }).map(([name, id]) =>
  Network.fromPartial({ id, spec: { annotations: { name }, driver: "bridge", node: "n1" } }),
);

/** The id of the network that the managers get, or the error. */
const disconnected = async (ref: string, targets: readonly string[], Force: boolean): Promise<string> => {
  const task = Task.fromPartial({
    id: "t1",
    spec: { networks: targets.map((target) => ({ target })) },
    status: { state: TaskState.TASK_COMPLETE },
  });
  let sent = "";
  const api = fakeApi({
    local: { info: async () => ({ nodeId: "n1" }), listContainers: async () => ({ tasks: [task] }) },
    control: {
      listNetworks: async () => ({ networks }),
      disconnectNetwork: async ({ network }) => {
        sent = network;
      },
    },
  });
  const route = networkRoutes.find(({ path }) => path.endsWith("/disconnect"))!;
  const call = fakeCall({ params: { id: ref }, body: async () => ({ Container: "box", Force }) });
  return route.handle(call, api).then(
    () => sent,
    (error) => error.message,
  );
};

describe("disconnecting a stopped container", () => {
  for (const [what, ref, targets, force, expected] of [
    ["takes the name of a removed network with force", "old", [FRONT, GONE], true, GONE],
    ["takes the name of a network that was created again", "back", [FRONT, GONE], true, GONE],
    ["takes the id of a removed network", GONE_TOO, [GONE, GONE_TOO], false, GONE_TOO],
    ["prefers a network that exists", "front", [GONE, FRONT], true, FRONT],
    ["refuses an unknown name without force", "old", [FRONT, GONE], false, "network old not found"],
    ["refuses an unknown name if no network was removed", "old", [FRONT], true, "network old not found"],
    ["takes the beginning of the id that is shown", containerId(FRONT).slice(0, 4), [FRONT], false, FRONT],
    ["does not take a short name for the hidden id", "mi", [FRONT], false, "network mi not found"],
  ] as const)
    it(what, async () => expect(await disconnected(ref, targets, force)).to.equal(expected));
});
