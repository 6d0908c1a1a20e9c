import { expect } from "chai";
import { pinImage } from "#control-plane/operations/images/images.ts";
import { createFakeCluster, makeSpec } from "#control-plane/orchestrator/testing/fake-cluster.ts";
import { imagesOn } from "#control-plane/state/node-images.ts";
import { hasUnknownVolumes } from "#control-plane/state/node-volumes.ts";
import { ImageCopy, ImageTag, Node, NodeRole, NodeState, Service, VolumeRecord } from "#proto/gen/types.ts";
import { migrate } from "./migrate.ts";
import { STEPS } from "./steps.ts";

describe("the migration of volumes, images and losses", () => {
  let c: ReturnType<typeof createFakeCluster>;
  const commit = async (operation) => {
    const tx = c.state.begin();
    const result = operation(tx, c.ctx);
    const changes = tx.changes();
    if (changes.length > 0) c.state.apply(c.state.index + 1, { id: c.ctx.newId(), time: c.now, changes });
    return result;
  };
  const put = (table, object) => commit((tx) => tx.put(table, object));
  const addNode = (id, description, fields = {}) =>
    put("node", Node.fromPartial({ id, description, status: { state: NodeState.NODE_DOWN }, ...fields }));
  const addService = (name, container, fields = {}) =>
    put("service", Service.fromPartial({ id: name, spec: makeSpec(name, 1, { container }), ...fields }));
  /** The second run must find nothing to write. */
  const run = async () => {
    expect(await migrate(c.state, commit, STEPS)).to.eql([]);
    const { index } = c.state;
    await migrate(c.state, commit, STEPS);
    expect(c.state.index).to.equal(index);
  };
  const ids = (table) => [...c.state.all(table)].map(({ id }) => id).sort();

  beforeEach(() => {
    c = createFakeCluster(1, 0);
  });

  describe("of volumes", () => {
    const owners = [{ volume: "data", service: "db", slot: 2 }];
    const addRecord = (name, fields = {}) =>
      put("volume", VolumeRecord.fromPartial({ id: `a/${name}`, nodeId: "a", name, ...fields }));

    it("keeps all that the description of a node that is down says", async () => {
      const lists = { volumeOwners: owners, volumeUses: { data: 7 }, volumeStacks: { data: "shop", cut: "shop" } };
      await addNode("a", { volumes: ["data"], volumesWithOptions: ["nfs"], ...lists });
      await run();
      expect(ids("volume")).to.eql(["a/cut", "a/data", "a/nfs"]);
      expect(c.state.get("volume", "a/data")).to.deep.include({ owners, usedAt: 7, stack: "shop" });
      expect([c.state.get("volume", "a/nfs").hasOptions, c.state.get("node", "a").hasVolumeRecords]).to.eql([
        true,
        true,
      ]);
    });

    it("corrects incomplete records, but keeps identities and the owners of missing files", async () => {
      await addNode("a", { volumes: ["data", "used"], volumeUses: { used: 9 } });
      await addRecord("data", { owners, isMissing: true });
      await addRecord("used", { createdAt: 3, usedAt: 4 });
      await addRecord("removed");
      await run();
      expect(ids("volume")).to.eql(["a/data", "a/used"]);
      expect(c.state.get("volume", "a/data")).to.deep.include({ owners, isMissing: true });
      expect(c.state.get("volume", "a/used")).to.include({ createdAt: 3, usedAt: 9 });
    });

    it("keeps records beyond a list that is cut, and does not call them complete", async () => {
      await addNode("a", { volumes: ["data"], volumesLeftOut: 2 });
      await addRecord("more");
      await run();
      expect([ids("volume"), hasUnknownVolumes(c.state, c.state.get("node", "a"))]).to.eql([
        ["a/data", "a/more"],
        true,
      ]);
    });

    it("leaves complete records alone", async () => {
      await addNode("a", { volumes: ["removed"] }, { hasVolumeRecords: true });
      await addRecord("data");
      await run();
      expect(ids("volume")).to.eql(["a/data"]);
    });
  });

  describe("of images", () => {
    const WEB = "localhost/web:1";
    const named = (build, fields = {}) => ({ digest: `sha256:${build}`, names: [WEB], ...fields });
    const addManager = (id, images, arch = "amd64") =>
      addNode(id, { arch, images }, { spec: { role: NodeRole.MANAGER } });
    const meaning = () => pinImage(c.state, WEB, "image");

    it("adds the described ones to the records", async () => {
      await addNode("a", { images: [named(1), named(2)] });
      await put("copy", ImageCopy.fromPartial({ id: "a/sha256:1", nodeId: "a", image: named(1, { names: [] }) }));
      await run();
      expect(imagesOn(c.state, c.state.get("node", "a"), "web:1").map(({ digest }) => digest)).to.eql(["sha256:2"]);
      expect([ids("copy").length, ids("tag")]).to.eql([2, []]);
    });

    it("gives the builds of managers a tag, for each architecture", async () => {
      await addManager("a", [named(1), named(9, { names: ["nginx:1"], pulledNames: ["nginx:1"] })]);
      await addManager("b", [named(1)]);
      await addManager("c", [named(2)], "arm64");
      await addNode("worker", { arch: "amd64", images: [named(3)] });
      await run();
      const tagged = c.state.get("tag", WEB).images.map(({ digest, nodeIds }) => `${digest} ${nodeIds.toSorted()}`);
      expect([ids("tag"), tagged.sort()]).to.eql([[WEB], ["sha256:1 a,b", "sha256:2 c"]]);
    });

    it("marks an earlier build that was passed on to workers as superseded", async () => {
      await addManager("a", [named(2)]);
      for (const id of ["w1", "w2"]) await addNode(id, { arch: "amd64", images: [named(1)] });
      await run();
      const tagged = c.state.get("tag", WEB).images.map(({ digest, isSuperseded }) => `${digest} ${isSuperseded}`);
      expect([tagged, meaning()]).to.eql([["sha256:2 false", "sha256:1 true"], "sha256:2"]);
    });

    it("takes the deployed build, although most managers have an earlier one", async () => {
      await addManager("a", [named(2)]);
      for (const id of ["b", "c"]) await addManager(id, [named(1)]);
      await addService("web", { image: WEB, imageDigest: "sha256:2" });
      await run();
      expect(meaning()).to.equal("sha256:2");
    });

    it("lets the user choose if a build may wait for its deployment", async () => {
      await addManager("a", [named(2)]);
      for (const id of ["b", "c"]) await addManager(id, [named(1)]);
      await addService("web", { image: WEB, imageDigest: "sha256:1" });
      await run();
      expect(meaning).to.throw("is a different image on different nodes");
    });

    it("changes no tag", async () => {
      await addManager("a", [named(1), named(2, { names: [] })]);
      await put("tag", ImageTag.fromPartial({ id: "web:1", images: [{ digest: "sha256:2", nodeIds: ["a"] }] }));
      await run();
      expect([ids("tag"), meaning()]).to.eql([["web:1"], "sha256:2"]);
    });
  });

  it("records each loss that only a service knows", async () => {
    await addService("db", {}, { lostData: { node: "gone", at: 5, volumes: ["data", "log"], slots: [2] } });
    await addService("kv", {}, { lostData: { node: "gone", at: 6, volumes: ["kv"] } });
    await run();
    const losses = [...c.state.all("loss")].map(({ volume, service, slot, node, at }) => [
      volume,
      service,
      slot,
      node,
      at,
    ]);
    expect(losses).to.have.deep.members([
      ["data", "db", 2, "gone", 5],
      ["log", "db", 2, "gone", 5],
      ["kv", "kv", 0, "gone", 6],
    ]);
    expect(c.state.get("service", "kv").lostData.copies).to.eql([{ volume: "kv", slot: 0 }]);
  });
});
