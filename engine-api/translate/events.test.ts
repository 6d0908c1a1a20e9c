import { expect } from "chai";
import { changesOf, clusterEvents } from "#engine-api/translate/events.ts";
import { Event } from "#proto/gen/control.ts";
import { Network, Task, TaskState } from "#proto/gen/types.ts";
import { containerId } from "#proto/model/container-id.ts";

const networks = new Map([
  ["n1", Network.fromPartial({ id: "n1", spec: { annotations: { name: "front" }, driver: "bridge", node: "a" } })],
]);
const created = Task.fromPartial({ id: "t1", name: "web", status: { state: TaskState.TASK_READY } });
const running = Task.fromPartial({
  ...created,
  attachments: [{ networkId: "n1" }],
  status: { state: TaskState.TASK_RUNNING, pid: 7, startedAt: 1 },
});
const actions = (before: Task, after: Task) => changesOf(before, after, 0, networks).map(({ Action }) => Action);

describe("the events of a container", () => {
  it("name the container that is connected to a network", () => {
    expect(actions(created, running)).to.deep.equal(["connect", "start"]);
    expect(changesOf(created, running, 0, networks)[0]?.Actor).to.deep.equal({
      ID: containerId("n1"),
      Attributes: { container: containerId("t1"), name: "front", type: "bridge" },
    });
    expect(actions(running, { ...running, attachments: [] })).to.deep.equal(["disconnect"]);
  });

  it("have a stop when a user restarts it, but not when its restart policy does", () => {
    const again = { ...running, status: { ...running.status!, pid: 8 } };
    expect(actions(running, { ...again, run: 1 })).to.deep.equal(["die", "stop", "start"]);
    expect(actions(running, again)).to.deep.equal(["die", "start"]);
  });

  it("have a stop when a backup stops it", () => {
    const reason = { nodeRestarted: true, restartInfo: { code: "stopped_for_backup" } };
    const stopping = { ...running, status: { ...running.status, ...reason, state: TaskState.TASK_STARTING } };
    const resting = { ...running, status: { ...stopping.status, state: TaskState.TASK_ACCEPTED, pid: 0 } };
    expect(actions(running, stopping)).to.deep.equal([]);
    expect(actions(stopping, resting)).to.include.members(["die", "stop"]);
  });

  it("say that it ran out of memory", () => {
    const status = {
      state: TaskState.TASK_FAILED,
      startedAt: 1,
      exitCode: 137,
      errorInfo: { code: "out_of_memory", args: {} },
    };
    expect(actions(running, Task.fromPartial({ ...running, status }))).to.deep.equal(["oom", "die", "disconnect"]);
  });

  it("report a kill for lack of memory once, when it happens", () => {
    const oomKills = { count: 1, lastAt: 5 };
    const killed = Task.fromPartial({ ...running, status: { ...running.status, oomKills } });
    const status = { state: TaskState.TASK_FAILED, startedAt: 1, oomKills, errorInfo: { code: "out_of_memory" } };
    expect(actions(running, killed)).to.deep.equal(["oom"]);
    expect(actions(killed, Task.fromPartial({ ...running, status }))).to.deep.equal(["die", "disconnect"]);
  });
});

describe("the events of the managers", () => {
  it("have Docker's word for a removed network, and no connections of other nodes", () => {
    const events = ["connect", "remove"].map((action) => Event.fromPartial({ type: "network", action }));
    expect(clusterEvents(events).map(({ Action }) => Action)).to.deep.equal(["destroy"]);
  });

  it("are updates with Docker's attributes if a service or node has changed", () => {
    const changes = { "image.old": "web:1", "image.new": "web:2", "replicas.old": "1", "replicas.new": "3" };
    const events = [
      { type: "service", action: "update", info: { code: "changed", args: changes } },
      { type: "service", action: "pending" },
      { type: "service", action: "update_completed" },
      { type: "node", action: "down" },
    ].map((event) => Event.fromPartial({ ...event, name: "a" }));
    expect(clusterEvents(events).map(({ Action, Actor }) => [Action, Actor.Attributes])).to.deep.equal([
      ["update", { name: "a", ...changes }],
      ["update", { name: "a", "updatestate.new": "completed" }],
      ["update", { name: "a", "state.new": "down", "state.old": "ready" }],
    ]);
  });

  it("say that an update has begun", () => {
    const info = { code: "changed", args: { "updatestate.new": "updating" } };
    const [event] = clusterEvents([Event.fromPartial({ type: "service", action: "update", name: "a", info })]);
    expect(event!.Actor.Attributes).to.deep.equal({ name: "a", "updatestate.new": "updating" });
  });

  it("show a network with its driver, and with the id and scope that it has in lists", () => {
    const shown = (driver: string, scope: string) => {
      const [event] = clusterEvents([
        Event.fromPartial({ type: "network", action: "remove", id: "n1", driver, scope }),
      ]);
      return [event!.Action, event!.Actor.ID, event!.Actor.Attributes.type, event!.scope];
    };
    expect(shown("bridge", "local")).to.deep.equal(["destroy", containerId("n1"), "bridge", "local"]);
    expect(shown("overlay", "swarm")).to.deep.equal(["remove", "n1", "overlay", "swarm"]);
  });
});
