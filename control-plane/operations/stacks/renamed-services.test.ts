import { expect } from "chai";
import { createFakeCluster, makeSpec, setSpec } from "#control-plane/orchestrator/testing/fake-cluster.ts";
import { Placement, Release, Service, VolumeRecord } from "#proto/gen/types.ts";
import { volumesOfService } from "#proto/model/data.ts";
import { STACK_LABEL } from "#proto/model/object-names.ts";
import { followRenames, followSingleRename } from "./renamed-services.ts";
import { refuseNewTwin } from "./second-writers.ts";

const NAMED = { type: "volume", source: "s_pgdata", target: "/data" };
const KINDS = {
  "a named volume": [NAMED],
  "a volume that its replicas share": [{ ...NAMED, labels: { "tswarm.same-node": "true" } }],
  "a bind mount": [{ type: "bind", source: "/srv/pg", target: "/data" }],
  "an anonymous volume": [{ type: "volume", target: "/data" }],
  "a volume of its image": [],
};

const specOf = (name, mounts, image = "postgres:16") =>
  makeSpec(name, 1, { container: { image, mounts } }, { annotations: { name, labels: { [STACK_LABEL]: "s" } } });

/** Deploys the specs beside s_db. Returns the volumes of s_db, and those of the first spec. */
const deploy = (mounts, specs, { prunes = false } = {}) => {
  const { state, commit } = createFakeCluster(1, 1);
  commit((tx) => setSpec(tx, "s_db", specOf("s_db", mounts)));
  commit((tx) => tx.put("service", { ...tx.get("service", "s_db"), data: { name: "", imageVolumes: ["/data"] } }));
  const tx = state.begin();
  if (prunes) tx.put("service", { ...tx.get("service", "s_db"), pendingDelete: true });
  const services = specs.map((spec) => Service.fromPartial({ id: spec.annotations.name, spec }));
  for (const service of services) if (service.id !== "s_db") tx.put("service", service);
  followRenames(state, tx, "s", services);
  return ["s_db", services[0].id].map((id) => volumesOfService(tx.get("service", id)));
};

describe("a deployment that renames a service", () => {
  for (const [kind, mounts] of Object.entries(KINDS)) {
    it(`with ${kind} is refused without --prune`, () =>
      expect(() => deploy(mounts, [specOf("s_pg", mounts)])).to.throw(/s_db is not in this release.*--prune/));

    it(`with ${kind} gives the new one the data`, () => {
      const [former, next] = deploy(mounts, [specOf("s_pg", mounts, "postgres:17")], { prunes: true });
      expect(next).to.eql(former).and.have.length(1);
    });
  }

  it("is refused if two services may be the new one", () =>
    expect(() => deploy([], [specOf("s_a", []), specOf("s_b", [])], { prunes: true })).to.throw("s_a or s_b may be"));

  it("gives the volume of an image to no other program", () =>
    expect(deploy([], [specOf("s_cache", [], "redis:7")], { prunes: true })).to.eql([
      ["s_db.{{.Task.Slot}}.data"],
      [],
    ]));

  it("is refused without --prune, whatever its image and its target", () => {
    for (const [target, image] of [
      ["/data/", "postgres"],
      ["/var/lib/pg", "postgres"],
      ["/db", "valkey"],
    ])
      expect(() => deploy([NAMED], [specOf("s_pg", [{ ...NAMED, target }], image)])).to.throw(/both write.*--prune/);
  });

  it("is accepted if it has both, or only reads", () => {
    deploy([NAMED], [specOf("s_pg", [NAMED]), specOf("s_db", [NAMED])]);
    deploy([NAMED], [specOf("s_save", [{ ...NAMED, readOnly: true }], "restic")]);
  });
});

describe("a service of a stack that is created by itself", () => {
  const create = (mounts, spec, deployedWith = []) => {
    const { state, commit, ctx } = createFakeCluster(1, 1);
    commit((tx) => setSpec(tx, "s_db", specOf("s_db", mounts)));
    const tx = state.begin();
    tx.put("service", { ...tx.get("service", "s_db"), data: { name: "", imageVolumes: ["/data"] } });
    tx.put("service", Service.fromPartial({ id: "new", spec }));
    return volumesOfService(followSingleRename(tx, ctx, tx.get("service", "new"), deployedWith));
  };

  it("is refused if its twin writes to the same volume", () =>
    expect(() => create([NAMED], specOf("s_pg", [NAMED]))).to.throw(
      /s_db.*both would write to volume s_pgdata.*--prune/,
    ));

  it("may share that volume with another command only in the same deployment, or with a label", () => {
    const worker = specOf("s_worker", [NAMED]);
    worker.task.container.args = ["work"];
    expect(() => create([NAMED], worker)).to.throw("tswarm.data-of=worker");
    expect(create([NAMED], worker, ["s_db"])).to.eql(["s_pgdata"]);
    worker.annotations.labels["tswarm.data-of"] = "worker";
    expect(create([NAMED], worker)).to.eql(["s_pgdata"]);
  });
});

describe("an update of a service beside another one that writes a volume", () => {
  const update = (before, after, released = []) => {
    const { state, commit } = createFakeCluster(1, 1);
    commit((tx) => setSpec(tx, "s_db", specOf("s_db", [NAMED])));
    commit((tx) => setSpec(tx, "s_pg", before));
    const tx = state.begin();
    const services = released.map((serviceId) => ({ serviceId, isDeployed: true }));
    tx.put("release", Release.fromPartial({ id: "r", stack: "s", number: 1, services }));
    const next = { ...tx.get("service", "s_pg"), spec: after };
    tx.put("service", next);
    return [() => followRenames(state, tx, "s", [next]), () => refuseNewTwin(tx, state.get("service", "s_pg"), next)];
  };
  const writer = specOf("s_pg", [NAMED]);

  it("is refused if it begins to write there too, in a deployment and by itself", () => {
    for (const before of [
      specOf("s_pg", []),
      specOf("s_pg", [{ ...NAMED, readOnly: true }]),
      { ...writer, replicas: 0 },
    ])
      for (const check of update(before, writer)) expect(check).to.throw(/s_db.*both .*write to volume s_pgdata/);
  });

  it("may scale it up again only if the last release has both", () => {
    const scale = (...released) => update({ ...writer, replicas: 0 }, writer, released)[1];
    expect(scale("s_db")).to.throw("both would write");
    scale("s_db", "s_pg")();
  });

  it("is accepted if both have written there before, or if it does not run", () => {
    for (const check of [...update(writer, writer), ...update(specOf("s_pg", []), { ...writer, replicas: 0 })]) check();
  });
});

describe("a deployment under another name of the stack", () => {
  const deployAs = (mounts, { image, env = {}, args = [], labels, constraints = [], isRollback = false } = {}) => {
    const { state, commit } = createFakeCluster(1, 1);
    commit((tx) => setSpec(tx, "s_db", specOf("s_db", [NAMED])));
    const owners = [{ service: "s_db", slot: 1 }];
    commit((tx) => tx.put("volume", VolumeRecord.fromPartial({ id: "n1/v", nodeId: "n1", name: "s_pgdata", owners })));
    const annotations = { name: "t_db", labels: { [STACK_LABEL]: "t", ...labels } };
    const next = Service.fromPartial({ id: "t_db", spec: { ...specOf("t_db", mounts, image), annotations } });
    Object.assign(next.spec.task.container, { env, args });
    next.spec.task.placement = Placement.fromPartial({ constraints });
    const tx = state.begin();
    tx.put("service", next);
    followRenames(state, tx, "t", [next], isRollback);
  };

  it("is refused if the same program would write the same volumes, until a label confirms it", () => {
    expect(() => deployAs([NAMED])).to.throw(/both would write to volume s_pgdata.*tswarm.data-of=db\b/);
    deployAs([NAMED], { labels: { "tswarm.data-of": "db" } });
  });

  it("is accepted on another node, and in a rollback, whose specs can't get the label", () => {
    deployAs([NAMED], { constraints: ["node.id!=n1"] });
    deployAs([NAMED], { isRollback: true });
  });

  it("is refused also beside a volume of its own, and with other variables, arguments or another version", () => {
    expect(() => deployAs([{ ...NAMED, target: "/db" }], { args: ["-D", "/db"] })).to.throw("both would write");
    expect(() => deployAs([NAMED, { ...NAMED, source: "t_dumps", target: "/dumps" }])).to.throw("both would write");
    expect(() => deployAs([NAMED], { image: "postgres:17", env: { TZ: "UTC" } })).to.throw("both would write");
  });

  it("may share a volume with another program", () => deployAs([NAMED], { image: "restic" }));
});
