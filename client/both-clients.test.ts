// tsctl and the Engine API with one real manager. The test plays the agent, and writes the statuses of containers.
import { json } from "node:stream/consumers";
import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { silentLogger } from "#base/log.ts";
import { realClock } from "#base/node/system.ts";
import { type Control, connectionTo } from "#client/connection.ts";
import { followChanges } from "#client/watch.ts";
import { createLeaderLoop } from "#control-plane/controllers/leader-loop.ts";
import { startTestManager, type TestManager } from "#control-plane/manager/testing/manager.ts";
import type { JsonAnswer } from "#engine-api/http/route.ts";
import { ROUTES } from "#engine-api/routes/routes.ts";
import { fakeApi, fakeCall } from "#engine-api/testing/fake-api.ts";
import { ControlDefinition, RunContainerRequest } from "#proto/gen/control.ts";
import { InfoResponse } from "#proto/gen/node.ts";
import { type Task, TaskState, type TaskStatus } from "#proto/gen/types.ts";
import { containerState } from "#proto/model/container.ts";
import { isLeaving } from "#proto/model/task.ts";
import { createClient } from "#proto/rpc/client.ts";
import { FakeCluster, tsctl } from "#tsctl/testing/fake-cluster.ts";

const RUNNING = { state: TaskState.TASK_RUNNING, startedAt: 1, pid: 7 };
const PAUSED = { ...RUNNING, paused: true };
const RESTARTING = { state: TaskState.TASK_ACCEPTED, startedAt: 1, restarts: 1, exitCode: 3 };
const EXITED = { state: TaskState.TASK_FAILED, startedAt: 1, exitCode: 3 };
const NOT_STARTED = { state: TaskState.TASK_FAILED, exitCode: 127, error: "no such program" };
const ORPHANED = { state: TaskState.TASK_ORPHANED, startedAt: 1 };

describe("tsctl and the Engine API", () => {
  let manager: TestManager;
  let control: Control;
  let stopLoop = () => {};
  const tasks = (): Task[] => [...manager.replicated.state.all("task")];
  const stateOf = (name: string) => containerState(tasks().find((task) => task.name === name)!);
  const report = (id: string, status: Partial<TaskStatus>) =>
    manager.replicated.write((tx) => {
      const task = tx.get("task", id)!;
      tx.put("task", { ...task, status: { ...task.status!, ...status } });
    });

  before(async () => {
    manager = await startTestManager(600_000);
    const loop = createLeaderLoop({ replicated: manager.replicated, clock: realClock, logger: silentLogger });
    loop.start();
    stopLoop = () => loop.stop();
    const real = createClient(ControlDefinition, manager.dial(await manager.identity("m1", "manager")));
    control = {
      ...real,
      killContainer: () => Promise.reject(new TswarmError("conflict", "it is not running")),
      async startContainer(request) {
        const response = await real.startContainer(request);
        await report(response.task!.id, RUNNING);
        return response;
      },
      async stopContainer(request) {
        const response = await real.stopContainer(request);
        if (isLeaving(response.task!)) await report(response.task!.id, EXITED);
        return response;
      },
    };
    for await (const _ of followChanges(connectionTo(control, 0), { selectors: [{ table: "network" }] }))
      if (manager.replicated.state.networkByName("bridge")?.subnets.length) break;
  });
  afterEach(() =>
    manager.replicated.write((tx) => {
      for (const { id } of tasks()) tx.delete("task", id);
    }),
  );
  after(() => {
    stopLoop();
    manager.close();
  });

  /** Without a status, the container is only created. */
  const create = async (
    name: string,
    status?: Partial<TaskStatus>,
    { links = {}, labels = {}, target = "bridge" } = {},
  ) => {
    const spec = { container: { image: "localhost/web:1", labels }, networks: [{ target, links }] };
    const { task } = await control.runContainer(
      RunContainerRequest.fromPartial({ name, node: "m1", spec, noStart: !status }),
    );
    await report(task!.id, status ?? { state: TaskState.TASK_READY });
  };

  let images = [];
  beforeEach(() => {
    images = [{ labels: {} }];
  });
  const local = {
    info: async () => InfoResponse.fromPartial({ state: "active", nodeId: "m1" }),
    listContainers: async ({ ref }: { ref: string }) => ({
      tasks: ref === "" ? tasks() : [(await control.getTask({ ref })).task!],
      networks: [...manager.replicated.state.all("network")],
    }),
    inspectImage: async () => ({ digest: "sha256:1", config: "{}" }),
    listImages: async () => ({
      images: images.map((image) => ({ ...image, digest: tasks()[0].spec.container.imageDigest })),
    }),
    diskUsage: async () => ({ containers: {} }),
    watchContainers: () => [],
  };
  const run = async (line: string): Promise<string> => {
    const { out, err, code } = await tsctl(new FakeCluster(), line.split(" "), { control, local });
    if (code !== 0) throw new Error(err);
    return out.trim();
  };
  const docker = async (request: string, id = "", filter = "") => {
    const { handle } = ROUTES.find(({ method, path }) => `${method} ${path}` === request)!;
    const [key = "", value] = filter.split(/=(.*)/);
    const query = new URLSearchParams(filter && { filters: JSON.stringify({ [key]: value.split(",") }) });
    const answer = await handle(fakeCall({ params: { id }, query }), fakeApi({ control, local, events: { add() {} } }));
    if ("stream" in answer) return json(answer.stream);
    return (answer as JsonAnswer).body ?? JSON.parse((answer as JsonAnswer).json ?? "null");
  };

  const states = [
    ["is paused", PAUSED, "paused", /^Up .* \(Paused\)/],
    ["waits for its restart", RESTARTING, "restarting", /^Restarting \(3\)/],
    ["has failed to start", NOT_STARTED, "created", /^Created/],
    ["is orphaned", ORPHANED, "dead", /^Dead/],
    ["has exited", EXITED, "exited", /^Exited \(3\)/],
  ] as const;
  for (const [what, status, state, text] of states)
    it(`call a container ${state} that ${what}`, async () => {
      await create("box", status);
      for (const [, , other] of states) {
        const expected = other === state ? [state] : [];
        const listed = await docker("GET /containers/json", "", `status=${other}`);
        expect(listed.map(({ State }) => State)).to.deep.equal(expected);
        expect(await run(`ps --filter status=${other} --format {{.State}}`)).to.equal(expected.join());
      }
      expect((await docker("GET /containers/json", "", `status=${state}`))[0].Status).to.match(text);
      expect(await run("ps -a --format {{.Status}}")).to.match(text);
      expect((await run("ps -q")) !== "").to.equal((await docker("GET /containers/json")).length > 0);
      expect((await docker("GET /containers/{id}/json", "box")).State.Status).to.equal(state);
      expect(await run("container inspect -f {{.State.Status}} box")).to.equal(state);
    });

  it("list only containers that have all labels of the filters", async () => {
    await create("one", RUNNING, { labels: { a: "1" } });
    await create("both", RUNNING, { labels: { a: "1", b: "2" } });
    expect(await run("ps --filter label=a --filter label=b --format {{.Names}}")).to.equal("both");
    const listed = await docker("GET /containers/json", "", "label=a,b");
    expect(listed.flatMap(({ Names }) => Names)).to.deep.equal(["/both"]);
  });

  it("accept Docker's name of a task", async () => {
    await create("box", RUNNING);
    const [{ id }] = tasks();
    expect(await run(`container inspect -f {{.ID}} box.${id}`)).to.equal(id);
    expect(await run(`container inspect other.${id}`).catch(String)).to.contain("there is no");
  });

  it("tsctl prunes no container whose image has the excluded label, or is unknown", async () => {
    await create("box", EXITED);
    for (images of [[{ labels: { keep: "" } }], []]) await run("container prune -f --filter label!=keep");
    expect(tasks()).to.have.length(1);
  });

  it("differ in several values of one label: they are alternatives for tsctl, and match nothing for Docker", async () => {
    await create("prod", EXITED, { labels: { env: "prod", team: "a" } });
    await create("dev", EXITED, { labels: { env: "dev", team: "b" } });
    await create("qa", EXITED, { labels: { env: "qa", team: "a" } });
    const names = async (filters = "") => (await run(`ps -a --format {{.Names}}${filters}`)).split("\n").sort();
    const either = " --filter label=env=prod --filter label=env=dev";
    expect(await names(either)).to.deep.equal(["dev", "prod"]);
    expect(await names(`${either} --filter label=team=a`)).to.deep.equal(["prod"]);
    expect(await names(" --filter label=env --filter label=env=qa")).to.deep.equal(["qa"]);
    await docker("POST /containers/prune", "", "label=env=prod,env=dev");
    expect(await names()).to.include.members(["dev", "prod", "qa"]);
    await run(`container prune -f${either}`);
    expect((await names()).filter((name) => ["dev", "prod", "qa"].includes(name))).to.deep.equal(["qa"]);
  });

  const clients = {
    tsctl: {
      act: (verb: string, name: string) => run(`${verb} ${name}`),
      prune: (filter: string) => run(`container prune -f --filter ${filter}`),
    },
    "the Engine API": {
      act: (verb: string, name: string) => docker(`POST /containers/{id}/${verb}`, name),
      prune: (filter: string) => docker("POST /containers/prune", "", filter),
    },
  };
  for (const [client, { act, prune }] of Object.entries(clients))
    describe(`have the same rules: ${client}`, () => {
      it("starts a container only while its links run, and ignores removed ones", async () => {
        await create("db", EXITED);
        await create("web", undefined, { links: { sql: "db", old: "removed" } });
        for (const verb of ["start", "restart"])
          expect(await act(verb, "web").catch(String)).to.contain(
            "Cannot link to a non running container: /db AS /web/sql",
          );
        await act("start", "db");
        await act("start", "web");
        expect(stateOf("web")).to.equal("running");
      });

      it("starts a container whose link is paused", async () => {
        await create("db", PAUSED);
        await create("web", undefined, { links: { sql: "db" } });
        await act("start", "web");
        expect(stateOf("web")).to.equal("running");
      });

      it("needs no running link on another network than the default one", async () => {
        const target = await run(`network create -d bridge back${client.length}`);
        await create("db", EXITED);
        await create("web", undefined, { target, links: { sql: "db" } });
        await act("start", "web");
        expect(stateOf("web")).to.equal("running");
      });

      it("refuses to start a paused container", async () => {
        await create("box", PAUSED);
        expect(await act("start", "box").catch(String)).to.contain("cannot start a paused container");
      });

      it("has nothing to wait for when it stops a created container", async () => {
        await create("box");
        await act("stop", "box");
        expect(stateOf("box")).to.equal("created");
      });

      it("ends the restarts of a container with a kill, and refuses another one", async () => {
        await create("box", RESTARTING);
        await act("kill", "box");
        expect(stateOf("box")).to.equal("exited");
        expect(await act("kill", "box").catch(String)).to.contain("is not running");
      });

      it("prunes the containers that match, unless they run or are about to", async () => {
        const starting = { state: TaskState.TASK_PREPARING };
        const all = { PAUSED, RESTARTING, EXITED, NOT_STARTED, ORPHANED, starting, created: undefined };
        for (const [name, status] of Object.entries(all)) await create(name.toLowerCase(), status);
        await create("kept", EXITED, { labels: { keep: "" } });
        await prune("until=2020-01-01T00:00:00Z");
        expect(tasks()).to.have.length(8);
        await prune("label!=keep");
        expect(tasks().filter(isLeaving)).to.deep.equal([]);
        expect(tasks().map(({ name }) => name)).to.have.members(["paused", "restarting", "starting", "kept"]);
      });
    });
});
