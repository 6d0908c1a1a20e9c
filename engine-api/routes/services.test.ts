import { expect } from "chai";
import { serviceRoutes } from "#engine-api/routes/services.ts";
import { fakeApi, fakeCall } from "#engine-api/testing/fake-api.ts";
import { Service, Task, TaskState, UpdateState } from "#proto/gen/types.ts";

const get = async (path: string, control: object) => {
  const route = serviceRoutes.find((each) => each.method === "GET" && each.path === path)!;
  const lists = { listNetworks: async () => ({ networks: [] }), listServices: async () => ({ services: [] }) };
  return (await route.handle(fakeCall({ params: { id: "a" } }), fakeApi({ control: { ...lists, ...control } }))).body;
};

describe("the status of an update, by which `docker` decides whether to wait", () => {
  for (const [what, state, updatedAt, expected] of [
    ["is completed until the service changes", UpdateState.UPDATE_COMPLETED, 5, "completed"],
    ["is absent after a change that has replaced no task", UpdateState.UPDATE_COMPLETED, 6, undefined],
    ["stays paused, because scaling does not continue the update", UpdateState.UPDATE_PAUSED, 6, "paused"],
  ] as const)
    it(what, async () => {
      const service = Service.fromPartial({ meta: { updatedAt }, updateStatus: { state, completedAt: 5 } });
      const shown = await get("/services/{id}", { getService: async () => ({ service }) });
      expect(shown.UpdateStatus?.State).to.equal(expected);
    });
});

describe("a task", () => {
  const shown = (serviceId: string, state: TaskState) =>
    get("/tasks/{id}", {
      getTask: async () => ({ task: Task.fromPartial({ id: "t1", serviceId, status: { state } }) }),
    });

  it("has no status of a container until that has an id", async () => {
    expect((await shown("s1", TaskState.TASK_PREPARING)).Status).not.to.have.property("ContainerStatus");
    expect((await shown("s1", TaskState.TASK_STARTING)).Status.ContainerStatus.ContainerID).to.have.length(64);
  });

  it("is never a standalone container", async () => {
    expect(await shown("", TaskState.TASK_RUNNING).catch((error) => error)).to.include({ code: "not_found" });
  });
});
