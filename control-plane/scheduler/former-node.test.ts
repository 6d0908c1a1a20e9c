import { expect } from "chai";
import { volumeWarnings } from "#control-plane/operations/volumes/volume-warnings.ts";
import {
  createFakeCluster,
  type FakeCluster,
  makeSpec,
  setSpec,
} from "#control-plane/orchestrator/testing/fake-cluster.ts";
import { NodeAvailability, UpdateOrder, UpdateState } from "#proto/gen/types.ts";
import { isLive, isRunning } from "#proto/model/task.ts";

const specOf = (replicas, mount = {}, task = {}, rest = {}) => {
  const mounts = [{ type: "bind", source: "/srv/db", target: "/data", ...mount }];
  return makeSpec("db", replicas, { container: { image: "localhost/web:1", mounts }, ...task }, rest);
};

describe("a replica with a writable bind mount", () => {
  let cluster: FakeCluster;
  let home = "";
  const nodeOf = () => cluster.tasks("db").find((task) => isLive(task) && isRunning(task)).nodeId;
  const change = (write) => {
    cluster.commit(write);
    cluster.settle(600_000);
  };
  const deploy = (spec) => change((tx) => setSpec(tx, spec.annotations.name, spec));
  const setAvailability = (availability) =>
    change((tx) => tx.put("node", { ...tx.get("node", home), spec: { ...tx.get("node", home).spec, availability } }));

  beforeEach(() => {
    cluster = createFakeCluster(1, 3);
    deploy(specOf(1));
    home = nodeOf();
    deploy(makeSpec("load", 5, { placement: { constraints: [`node.id==${home}`] } }));
  });

  it("stays on a busy node in an update, and after scaling to zero", () => {
    deploy(specOf(1, {}, { forceUpdate: 1 }));
    expect(nodeOf()).to.equal(home);
    deploy(specOf(0));
    deploy(specOf(1));
    expect(nodeOf()).to.equal(home);
  });

  it("leaves a drained node, and then stays with its newer data", () => {
    setAvailability(NodeAvailability.DRAIN);
    const next = nodeOf();
    expect(next).not.to.equal(home);
    deploy(makeSpec("load", 5, { placement: { constraints: [`node.id==${next}`] } }));
    setAvailability(NodeAvailability.ACTIVE);
    deploy(specOf(1, {}, { forceUpdate: 1 }));
    expect(nodeOf()).to.equal(next);
  });

  it("leaves a node that keeps rejecting it", () => {
    cluster.fate = ({ nodeId }) => (nodeId === home ? "reject" : "run");
    deploy(specOf(0));
    deploy(specOf(1));
    expect(nodeOf()).not.to.equal(home);
  });

  it("causes a warning only if it can leave data behind", () => {
    expect(volumeWarnings(cluster.state, specOf(1)).join()).to.include("/srv/db stays behind");
    const tied = specOf(1, {}, { placement: { constraints: [`node.id==${home}`] } });
    for (const spec of [tied, specOf(1, { readOnly: true }), specOf(1, { source: "/var/run/docker.sock" })])
      expect(volumeWarnings(cluster.state, spec)).to.eql([]);
  });
});

describe("an update of replicas that fill the nodes with their bind mounts' data", () => {
  const LIMITS = {
    "a reservation": { reservations: { memoryBytes: 10e9 } },
    "one replica for each node": { placement: { maxReplicasPerNode: 1 } },
  };

  /** Updates two replicas on four nodes. */
  const update = (limit, order) => {
    let fewest = Infinity;
    let isUpdating = false;
    const running = () => cluster.tasks("db").filter((task) => isLive(task) && isRunning(task));
    const cluster = createFakeCluster(1, 4, () => {
      if (isUpdating) fewest = Math.min(fewest, running().length);
    });
    const nodes = () => Object.fromEntries(running().map(({ slot, nodeId }) => [slot, nodeId]));
    const deploy = (forceUpdate) => {
      const spec = specOf(2, {}, { ...limit, forceUpdate }, { update: { order, parallelism: 1 } });
      cluster.commit((tx) => setSpec(tx, "db", spec));
      cluster.settle(600_000);
    };
    deploy(0);
    const before = nodes();
    isUpdating = true;
    deploy(1);
    expect(running().map(({ spec }) => spec.forceUpdate)).to.eql([1, 1]);
    expect(cluster.state.get("service", "db").updateStatus.state).to.equal(UpdateState.UPDATE_COMPLETED);
    return { before, after: nodes(), fewest };
  };

  for (const [title, limit] of Object.entries(LIMITS)) {
    it(`keeps them there, and stops one at a time, with ${title} and stop-first`, () => {
      const { before, after, fewest } = update(limit, UpdateOrder.STOP_FIRST);
      expect(after).to.eql(before);
      expect(fewest).to.equal(1);
    });

    it(`starts first on other nodes if the user has chosen that order, with ${title}`, () => {
      const { before, after, fewest } = update(limit, UpdateOrder.START_FIRST);
      expect(after[1]).not.to.equal(before[1]);
      expect(fewest).to.equal(2);
    });
  }

  it("waits for the predecessor of another replica on the same node", () => {
    const cluster = createFakeCluster(1, 3);
    const deploy = (memoryBytes, constraints) => {
      const task = { reservations: { memoryBytes }, placement: { constraints } };
      const spec = specOf(2, {}, task, { update: { order: UpdateOrder.START_FIRST, parallelism: 2 } });
      cluster.commit((tx) => setSpec(tx, "db", spec));
      cluster.settle(600_000);
    };
    deploy(4e9, ["node.id==n1"]);
    deploy(5e9, []);
    const running = cluster.tasks("db").filter(isRunning);
    expect(running.map(({ nodeId, specVersion }) => [nodeId, specVersion])).to.eql(Array(2).fill(["n1", 2]));
  });
});
