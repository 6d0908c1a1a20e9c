import { expect } from "chai";
import { applyAssignments, emptyView, type View } from "#node-agent/cluster/session/view.ts";
import { createUsableBackends, isServing } from "#node-agent/network/reconciler/usable-backends.ts";
import { Assignments } from "#proto/gen/dispatcher.ts";
import { HealthState, Task, TaskState, TaskStatus } from "#proto/gen/types.ts";

/** The service web has the tasks a and b on this node and c on another. The standalone container lone runs here. */
const setup = (canaries: string[] = []) => {
  const endpoint = (taskId: string, serviceId: string, n: number) => ({
    item: {
      $case: "endpoint",
      value: { taskId, serviceId, ipv4: `10.0.0.${n}`, canaryShare: canaries.includes(taskId) ? 0 : undefined },
    },
  });
  const web = [endpoint("a", "web", 1), endpoint("b", "web", 2), endpoint("c", "web", 3)];
  const item = ($case: string, serviceId: string) => ({ item: { $case, value: { serviceId } } });
  const attachments = [{ networkId: "net" }, { networkId: "in" }];
  const message: object = {
    put: ["a", "b", "lone", "new"].map((id) => ({
      key: `task/${id}`,
      item: { $case: "task", value: { id, attachments } },
    })),
    networks: [
      { networkId: "net", put: [...web, endpoint("lone", "lone", 4), item("service", "web"), item("service", "lone")] },
      { networkId: "in", put: [...web, item("publish", "web")] },
    ],
  };
  const view = applyAssignments(emptyView, Assignments.fromPartial(message));
  const dead = new Set(["new"]);
  const silent: { networkId: string; address: string }[] = [];
  const backends = createUsableBackends({ isServing: ({ id }) => !dead.has(id), silent: () => silent });
  return { view, dead, silent, backends };
};

const backendsIn = ({ services, published }: View): string[] =>
  [...services.values(), ...published.values()].map(
    ({ networkId, serviceId, backends }) => `${networkId} ${serviceId}: ${backends.map(({ taskId }) => taskId)}`,
  );

describe("usable backends", () => {
  it("are all of the view while its backends run, whatever other tasks do", () => {
    const { view, backends } = setup();
    expect(backends.filter(view)).to.equal(view);
    expect(backends.hasChanged(view, "new")).to.equal(false);
  });

  it("include silent replicas if only a canary answers", () => {
    const { view, silent, backends } = setup(["a", "b"]);
    silent.push({ networkId: "net", address: "10.0.0.3" });
    expect(backendsIn(backends.filter(view))).to.include("net web: a,b,c");
  });

  it("lack a dead task of this node until it runs again", () => {
    const { view, dead, backends } = setup();
    dead.add("a");
    expect(backends.hasChanged(view, "a")).to.equal(true);
    expect(backendsIn(backends.filter(view))).to.deep.equal(["net web: b,c", "net lone: lone", "in web: b,c"]);
    expect(backends.hasChanged(view, "a")).to.equal(false);
    dead.delete("a");
    expect(backends.hasChanged(view, "a")).to.equal(true);
    expect(backends.filter(view)).to.equal(view);
  });

  it("lack the name of a dead standalone container, and keep other parts as the same objects", () => {
    const { view, dead, backends } = setup();
    dead.add("lone");
    const filtered = backends.filter(view);
    expect(backendsIn(filtered)).to.deep.equal(["net web: a,b,c", "in web: a,b,c"]);
    expect(filtered.published).to.equal(view.published);
    expect(backends.filter({ ...view }).services).to.equal(filtered.services);
  });

  it("lack silent containers on the network where they are silent, unless no others are left", () => {
    const { view, dead, silent, backends } = setup();
    silent.push({ networkId: "in", address: "10.0.0.3" });
    expect(backendsIn(backends.filter(view))).to.deep.equal(["net web: a,b,c", "net lone: lone", "in web: a,b"]);
    dead.add("a").add("b");
    expect(backendsIn(backends.filter(view))).to.deep.equal(["net web: c", "net lone: lone", "in web: c"]);
  });

  it("are tasks that run and are not unhealthy", () => {
    const serves = (serviceId: string, state: TaskState, health: HealthState = HealthState.HEALTH_NONE) =>
      isServing(Task.fromPartial({ serviceId }), TaskStatus.fromPartial({ state, health: { state: health } }));
    expect(serves("s", TaskState.TASK_RUNNING)).to.equal(true);
    expect(serves("s", TaskState.TASK_STARTING)).to.equal(false);
    expect(serves("s", TaskState.TASK_FAILED)).to.equal(false);
    expect(serves("s", TaskState.TASK_RUNNING, HealthState.HEALTH_UNHEALTHY)).to.equal(false);
    expect(serves("", TaskState.TASK_RUNNING, HealthState.HEALTH_UNHEALTHY)).to.equal(true);
  });
});
