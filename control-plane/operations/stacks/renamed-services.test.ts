import { expect } from "chai";
import { createFakeCluster, makeSpec, setSpec } from "#control-plane/orchestrator/testing/fake-cluster.ts";
import { Release, Service } from "#proto/gen/types.ts";
import { volumesOfService } from "#proto/model/data.ts";
import { STACK_LABEL } from "#proto/model/object-names.ts";
import { followRenames, followSingleRename, refuseNewTwin } from "./renamed-services.ts";

const NAMED = { type: "volume", source: "s_pgdata", target: "/data" };
const KINDS = {
  "a named volume": [NAMED],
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

  it("is accepted if it has both, only reads, or mounts the volume elsewhere", () => {
    expect(() => deploy([NAMED], [specOf("s_pg", [NAMED]), specOf("s_db", [NAMED])])).not.to.throw();
    for (const change of [{ readOnly: true }, { target: "/backup" }])
      expect(() => deploy([NAMED], [specOf("s_save", [{ ...NAMED, ...change }], "restic")])).not.to.throw();
  });
});

describe("a service of a stack that is created by itself", () => {
  const create = (mounts, spec) => {
    const { state, commit, ctx } = createFakeCluster(1, 1);
    commit((tx) => setSpec(tx, "s_db", specOf("s_db", mounts)));
    const tx = state.begin();
    tx.put("service", { ...tx.get("service", "s_db"), data: { name: "", imageVolumes: ["/data"] } });
    tx.put("service", Service.fromPartial({ id: "new", spec }));
    return volumesOfService(followSingleRename(tx, ctx, tx.get("service", "new"), []));
  };

  it("is refused if its twin writes to the same volume", () =>
    expect(() => create([NAMED], specOf("s_pg", [NAMED]))).to.throw(
      /s_db.*both would write to volume s_pgdata.*--prune/,
    ));

  it("may share that volume if it runs another command", () => {
    const worker = specOf("s_worker", [NAMED]);
    worker.task.container.args = ["work"];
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
