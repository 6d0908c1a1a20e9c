import { expect } from "chai";
import { fieldError, TswarmError } from "#base/errors.ts";
import { lifeRoutes } from "#engine-api/routes/container/life.ts";
import { fakeApi, fakeCall } from "#engine-api/testing/fake-api.ts";
import type { DockerEvent } from "#engine-api/translate/events.ts";
import { InfoResponse } from "#proto/gen/node.ts";
import { Task, TaskState } from "#proto/gen/types.ts";
import { AUTO_REMOVE_LABEL } from "#proto/model/container.ts";

const web = Task.fromPartial({
  id: "t1",
  name: "web",
  status: { state: TaskState.TASK_RUNNING, startedAt: 1, pid: 7 },
});
const ended = Task.fromPartial({ id: "t2", name: "ended", requestedPorts: [{ target: 80, published: 8080 }] });

/** A node with the image "web", two containers and no networks. */
const createApi = (events: DockerEvent[]) => {
  const missing = (what: string) => new TswarmError("not_found", `${what} not found`);
  const local = {
    info: async () => InfoResponse.fromPartial({ state: "active", nodeId: "n1" }),
    inspectImage: async ({ ref, platform }: { ref: string; platform: string }) => {
      if (ref === "nosuch" || platform === "linux/s390x") throw missing(ref);
      return { digest: "sha256:1", config: JSON.stringify({ config: ref === "web" ? { Cmd: ["serve"] } : {} }) };
    },
    listContainers: async ({ ref }: { ref: string }) => {
      const task = [web, ended].find(({ name }) => name === ref);
      if (task === undefined) throw missing(ref);
      return { tasks: [task], networks: [] };
    },
  };
  const control = {
    runContainer: async () => {
      throw missing("network back");
    },
    startContainer: async () => {
      throw fieldError("conflict", "ports[0].published", "task web uses 8080/tcp on node n", "Publish another port");
    },
    restartContainer: async () => ({ task: web }),
    getTask: async () => ({ task: web }),
    async *watch() {
      yield { events: [] };
    },
  };
  return fakeApi({ local, control, events: { add: (event: DockerEvent) => events.push(event) } });
};

const send = async (
  path: string,
  body: object = {},
  { id = "web", query = "", method = "POST" } = {},
): Promise<DockerEvent[]> => {
  const events: DockerEvent[] = [];
  const { handle } = lifeRoutes.find((route) => route.path === path && route.method === method)!;
  const call = {
    params: { id },
    query: new URLSearchParams(query),
    signal: new AbortController().signal,
    request: { headers: { "content-length": String(JSON.stringify(body).length) } },
    body: async () => body,
  };
  await handle(fakeCall(call), createApi(events));
  return events;
};

describe("requests to create a container", () => {
  // Clients pull the image if the status is 404.
  const table: readonly [object, string, string][] = [
    [{ Image: "nosuch" }, "not_found", "No such image: nosuch"],
    [
      { Image: "web", HostConfig: { Links: ["db"] } },
      "invalid",
      "could not get container for db: No such container: db",
    ],
    [{ Image: "web", HostConfig: { VolumesFrom: ["db"] } }, "invalid", "No such container: db"],
    [{ Image: "web", HostConfig: { NetworkMode: "back" } }, "invalid", "network back not found"],
    [{ Image: "empty" }, "invalid", "no command specified"],
  ];
  for (const [body, code, message] of table)
    it(`are refused: ${message}`, async () => {
      const error = await send("/containers/create", body).catch((thrown) => thrown);
      expect(error).to.include({ code, message });
    });
});

describe("parameters that would be dangerous to ignore", () => {
  it("are the platform of a new container, and the link to remove instead of the container", async () => {
    const missing = await send("/containers/create", { Image: "web" }, { query: "platform=linux/s390x" }).catch(
      (thrown) => thrown,
    );
    expect(missing).to.include({ code: "not_found", message: "No such image: web for linux/s390x" });
    const link = await send("/containers/{id}", {}, { query: "link=1&force=1", method: "DELETE" }).catch(
      (thrown) => thrown,
    );
    expect(link.message).to.match(/^Conflict, cannot remove the default link name/);
  });
});

describe("a restart", () => {
  it("is an event of its own", async () => {
    expect((await send("/containers/{id}/restart")).map(({ Action }) => Action)).to.deep.equal(["kill", "restart"]);
  });
});

describe("a kill", () => {
  it("fails with Docker's words for an unknown signal", async () => {
    const error = await send("/containers/{id}/kill", {}, { query: "signal=0" }).catch((thrown) => thrown);
    expect(error.message).to.match(/^invalid signal: 0/);
  });
});

describe("a start", () => {
  it("refuses settings in its body", async () => {
    const error = await send("/containers/{id}/start", { Binds: ["/a:/b"] }).catch((thrown) => thrown);
    expect(error.message).to.contain("non-empty request body");
  });

  it("fails with the reason, also if the managers delete the container at once because of --rm", async () => {
    const created = Task.fromPartial({ id: "t3", spec: { container: { labels: { [AUTO_REMOVE_LABEL]: "true" } } } });
    const status = { run: 1, state: TaskState.TASK_REJECTED, error: "no disk" };
    const value = Task.fromPartial({ ...created, meta: { version: 2 }, run: 1, status });
    let isDeleted = false;
    const control = {
      getTask: async () => ({ task: isDeleted ? undefined : created }),
      async startContainer() {
        isDeleted = true;
        return { task: { ...created, meta: { version: 1 }, run: 1 } };
      },
      removeContainer: async () => ({}),
      watch: () => [
        { version: 1, events: [] },
        { events: [{ action: "update", object: { object: { $case: "task", value } } }, { action: "remove" }] },
      ],
    };
    const local = { listContainers: async () => ({ tasks: [created], networks: [] }) };
    const { handle } = lifeRoutes.find(({ path }) => path === "/containers/{id}/start")!;
    const call = { params: { id: "t3" }, request: { headers: {} }, signal: new AbortController().signal };
    const answer = Promise.resolve(handle(fakeCall(call), fakeApi({ local, control })));
    expect(await answer.catch(String)).to.contain("no disk");
  });

  it("begins a new run if only the agent knows that the last one has ended", async () => {
    const inRun = (run: number, state: TaskState) =>
      Task.fromPartial({ id: "t4", meta: { version: run * 1_000 + state }, run, status: { run, state, startedAt: 1 } });
    const exited = inRun(1, TaskState.TASK_COMPLETE);
    let stored = inRun(1, TaskState.TASK_RUNNING);
    const control = {
      getTask: async () => ({ task: stored }),
      async startContainer() {
        if (stored === exited) stored = inRun(2, TaskState.TASK_RUNNING);
        return { task: stored };
      },
      async *watch() {
        yield { events: [] };
        stored = exited;
        yield { events: [{ action: "update", object: { object: { $case: "task", value: exited } } }] };
      },
    };
    const local = { listContainers: async () => ({ tasks: [exited], networks: [] }) };
    const { handle } = lifeRoutes.find(({ path }) => path === "/containers/{id}/start")!;
    const call = { params: { id: "t4" }, request: { headers: {} }, signal: new AbortController().signal };
    await handle(fakeCall(call), fakeApi({ local, control }));
    expect(stored.run).to.equal(2);
  });

  it("fails with Docker's words if a port is in use", async () => {
    const error = await send("/containers/{id}/start", {}, { id: "ended" }).catch((thrown) => thrown);
    expect(error.message).to.contain(
      "Bind for 0.0.0.0:8080 failed: port is already allocated: task web uses 8080/tcp on node n",
    );
  });
});
