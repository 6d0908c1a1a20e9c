import { expect } from "chai";
import { volumeWarnings } from "#control-plane/operations/volumes/volume-warnings.ts";
import {
  createFakeCluster,
  type FakeCluster,
  makeSpec,
  setSpec,
} from "#control-plane/orchestrator/testing/fake-cluster.ts";
import { ServiceMode } from "#proto/gen/types.ts";
import { isLive } from "#proto/model/task.ts";
import { undecidedData } from "#specs/replica-data.ts";

const UPLOADS = { type: "volume", source: "uploads", target: "/uploads", labels: { "tswarm.same-node": "true" } };
const DATA = { type: "volume", source: "data", target: "/data" };

const specOf = (name, replicas, { mounts = [UPLOADS], ...task } = {}) =>
  makeSpec(name, replicas, { container: { image: "localhost/web:1", mounts }, ...task });
const on = (id) => ({ placement: { constraints: [`node.id==${id}`] } });

describe("a volume with the label tswarm.same-node", () => {
  let cluster: FakeCluster;
  beforeEach(() => {
    cluster = createFakeCluster(1, 3);
  });
  const deploy = (...specs) => {
    cluster.commit((tx) => {
      for (const spec of specs) setSpec(tx, spec.annotations.name, spec);
    });
    cluster.settle(600_000);
  };
  const live = (name) => cluster.tasks(name).filter(isLive);
  const nodesOf = (...names) => [...new Set(names.flatMap(live).map(({ nodeId }) => nodeId))].sort();
  const giveCopy = (id, usedAt, slots) =>
    cluster.commit((tx) => {
      const node = tx.get("node", id);
      const volumeOwners = slots.map((slot) => ({ volume: "uploads", service: "web", slot }));
      const description = {
        ...node.description,
        volumes: ["uploads"],
        volumeOwners,
        volumeUses: { uploads: usedAt },
      };
      tx.put("node", { ...node, description });
    });

  it("keeps all replicas of all its services on one node, also after scaling and an update", () => {
    deploy(specOf("web", 3), specOf("worker", 2));
    const [home, ...others] = nodesOf("web", "worker");
    expect(others).to.eql([]);
    deploy(specOf("web", 5, { forceUpdate: 1 }));
    expect(live("web").map(({ nodeId }) => nodeId)).to.eql(Array(5).fill(home));
    expect(volumeWarnings(cluster.state, specOf("web", 5))).to.eql([]);
  });

  it("is created where the constraints of all its services allow", () => {
    for (const id of ["n1", "n2", "n3"]) {
      cluster = createFakeCluster(1, 3);
      deploy(specOf("web", 3), specOf("worker", 2, on(id)));
      expect(nodesOf("web", "worker")).to.eql([id]);
    }
  });

  it("makes a replica wait that can't run there", () => {
    deploy(specOf("web", 2, { placement: { maxReplicasPerNode: 1 } }));
    const waiting = live("web").filter(({ nodeId }) => nodeId === "");
    expect(waiting.map(({ status }) => status.error).join()).to.match(/volume uploads is on n\d.*max replicas/);
  });

  it("gets no second copy for a service with other constraints", () => {
    deploy(specOf("web", 1, on("n1")), specOf("worker", 1, on("n2")));
    expect(nodesOf("web", "worker").filter((id) => id !== "")).to.have.length(1);
  });

  it("is the newest copy for all replicas of a new service, whoever wrote the others", () => {
    giveCopy("n1", 1_000, [1, 2]);
    giveCopy("n2", 2_000, [2, 1]);
    deploy(specOf("web", 3));
    expect(nodesOf("web")).to.eql(["n2"]);
  });

  it("leaves replicas with the copies that they had before the label, and warns", () => {
    deploy(specOf("web", 3, { mounts: [{ ...UPLOADS, labels: {} }] }));
    expect(volumeWarnings(cluster.state, specOf("web", 3)).join()).to.include("separate copies of volume uploads");
    deploy(specOf("web", 3, { forceUpdate: 1 }));
    expect(nodesOf("web")).to.eql(["n1", "n2", "n3"]);
    for (const replicas of [1, 3]) deploy(specOf("web", replicas, { forceUpdate: 1 }));
    expect(nodesOf("web")).to.have.length(1);
  });

  it("leaves replicas with their other volumes when it is added, and warns", () => {
    deploy(specOf("web", 3, { mounts: [DATA] }));
    const both = specOf("web", 3, { mounts: [DATA, UPLOADS] });
    expect(volumeWarnings(cluster.state, both).join()).to.include("separate copies of volume uploads");
    deploy(both);
    expect(live("web").map(({ specVersion }) => specVersion)).to.eql([2, 2, 2]);
    expect(nodesOf("web")).to.eql(["n1", "n2", "n3"]);
  });

  it("leaves the other volumes of its replicas undecided", () => {
    const spec = specOf("web", 3, { mounts: [DATA, UPLOADS] });
    expect(undecidedData(spec).map(({ source }) => source)).to.eql(["data"]);
  });

  it("is not confused with the copies of a global service", () => {
    const reader = specOf("logs", 1, { mounts: [{ ...UPLOADS, readOnly: true, labels: {} }] });
    deploy({ ...reader, serviceMode: ServiceMode.GLOBAL }, specOf("web", 3), specOf("worker", 2));
    expect(nodesOf("web", "worker")).to.have.length(1);
    deploy(specOf("web", 0), specOf("worker", 0));
    for (const id of ["n1", "n2", "n3"]) giveCopy(id, id === "n2" ? 1_000 : 2_000, id === "n2" ? [1] : []);
    deploy(specOf("worker", 2), specOf("web", 3));
    expect(nodesOf("web", "worker")).to.eql(["n2"]);
  });
});
