import { expect } from "chai";
import { routesItem } from "#control-plane/nodes/view/route-items.ts";
import {
  type DeepPartial,
  NodeAvailability,
  type ServiceSpec,
  type TaskSpec,
  UpdateOrder,
  UpdateState,
} from "#proto/gen/types.ts";
import { isLive, isRunning } from "#proto/model/task.ts";
import { errorFields, taskError } from "#proto/model/task-error.ts";
import { createFakeCluster, makeNetwork, makeSpec, setSpec } from "./testing/fake-cluster.ts";

const DATA = { container: { mounts: [{ type: "volume", source: "data", target: "/data" }] } };
const LISTENING = { ports: ["80/tcp"] };

/** One running replica with a route. New tasks then stay STARTING. */
const setup = (nodes: number, task: DeepPartial<TaskSpec> = {}, rest: DeepPartial<ServiceSpec> = {}) => {
  const cluster = createFakeCluster(1, nodes);
  const specOf = (name: string, version: string): ServiceSpec => {
    const container = { image: "localhost/web:1", env: { version }, ...task.container };
    return makeSpec(name, 1, { ...task, container }, { routes: [{ host: `${name}.test`, port: 80 }], ...rest });
  };
  const deploy = (version: string, names = ["web"]): void => {
    cluster.commit((tx) => {
      for (const name of names) setSpec(tx, name, specOf(name, version));
    });
    cluster.settle(10_000);
  };
  const network = makeNetwork("in");
  cluster.commit((tx) => tx.put("network", { ...network, spec: { ...network.spec!, ingress: true } }));
  // The fake allocator knows no ingress network.
  task = { ...task, networks: [{ target: "in" }] };
  deploy("1");
  const [old] = cluster.tasks();
  cluster.commit((tx) => tx.put("task", { ...old!, status: { ...old!.status!, listening: LISTENING } }));
  cluster.fate = ({ id }) => (id === old!.id ? "run" : "hang");
  const drain = (): void => {
    const node = cluster.state.get("node", old!.nodeId)!;
    cluster.commit((tx) => tx.put("node", { ...node, spec: { ...node.spec!, availability: NodeAvailability.DRAIN } }));
    cluster.settle(10_000);
  };
  const successor = () => cluster.tasks().find((one) => isLive(one) && one.id !== old!.id)!;
  const reportNotListening = (): void => {
    const late = successor();
    const error = errorFields(taskError("not_listening", { ports: "80/tcp" }));
    cluster.commit((tx) => tx.put("task", { ...late, status: { ...late.status!, ...error } }));
    cluster.settle(10_000);
  };
  const isHeld = (): boolean => {
    const { item } = routesItem(cluster.state, "in", "web")!;
    return item?.$case === "routes" && item.value.isHeld === true;
  };
  const oldRuns = (): boolean => isRunning(cluster.state.get("task", old!.id)!);
  const state = (name = "web") => cluster.state.get("service", name)!.updateStatus?.state;
  return { cluster, deploy, drain, successor, reportNotListening, isHeld, oldRuns, state };
};

describe("a service with a route and no stated order", () => {
  it("starts its new task first, and tells it where to listen", () => {
    const { deploy, oldRuns, successor, isHeld } = setup(1);
    deploy("2");
    expect([oldRuns(), isHeld()]).to.eql([true, false]);
    expect(successor().formerListening).to.eql(LISTENING);
  });

  const withoutRoom: Record<string, [DeepPartial<TaskSpec>, DeepPartial<ServiceSpec>?]> = {
    "one replica on each node": [{ placement: { maxReplicasPerNode: 1 } }],
    "a large reservation": [{ reservations: { memoryBytes: 10e9 } }],
    data: [DATA],
  };
  for (const [name, [task, rest]] of Object.entries(withoutRoom))
    it(`stops first with ${name}, and holds requests until the new task runs`, () => {
      const { cluster, deploy, oldRuns, successor, isHeld, state } = setup(1, task, rest);
      deploy("2");
      expect([oldRuns(), isHeld(), successor().nodeId]).to.eql([false, true, "n1"]);
      cluster.fate = () => "run";
      cluster.settle(10_000);
      expect([isHeld(), state()]).to.eql([false, UpdateState.UPDATE_COMPLETED]);
    });

  it("waits for room only if the order is stated", () => {
    const update = { parallelism: 1, order: UpdateOrder.START_FIRST };
    const { deploy, oldRuns } = setup(1, { reservations: { memoryBytes: 10e9 } }, { update });
    deploy("2");
    expect(oldRuns()).to.equal(true);
  });

  it("stops first after all if another service has taken the room", () => {
    const { cluster, deploy, state } = setup(1, { reservations: { memoryBytes: 5e9 } });
    const fate = cluster.fate;
    cluster.fate = () => "run";
    deploy("1", ["api"]);
    cluster.fate = (task) => (task.spec!.container!.env.version === "1" ? "run" : fate(task));
    deploy("2", ["web", "api"]);
    const started = [...cluster.state.all("task")].filter((task) => isLive(task) && !isRunning(task));
    expect(started.map(({ nodeId }) => nodeId)).to.eql(["n1", "n1"]);
    expect([state(), state("api")]).to.eql([UpdateState.UPDATE_UPDATING, UpdateState.UPDATE_UPDATING]);
  });

  it("leaves a drained node after its successor runs, and at once if that has no node", () => {
    const [two, one] = [setup(2), setup(1)];
    two.drain();
    one.drain();
    expect([two.oldRuns(), one.oldRuns(), one.isHeld()]).to.eql([true, false, false]);
  });

  it("is rolled back if the new task does not listen", () => {
    const { deploy, oldRuns, reportNotListening, state } = setup(1);
    deploy("2");
    reportNotListening();
    expect([oldRuns(), state()]).to.eql([true, UpdateState.UPDATE_ROLLBACK_COMPLETED]);
  });

  it("pauses instead if it has data, lets the task run, and holds no more requests", () => {
    const { deploy, reportNotListening, state, isHeld, successor } = setup(1, DATA);
    deploy("2");
    reportNotListening();
    expect([state(), isHeld(), successor().specVersion]).to.eql([UpdateState.UPDATE_PAUSED, false, 2]);
  });

  it("holds no requests after a crash", () => {
    const { cluster, isHeld, successor } = setup(1, DATA);
    cluster.fate = ({ attempts }) => (attempts === 0 ? "fail" : "hang");
    cluster.settle(10_000);
    expect([isHeld(), successor().createReason?.code]).to.eql([false, "restart"]);
  });
});
