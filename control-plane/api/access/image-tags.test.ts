import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { findImage } from "#control-plane/api/control/find-image.ts";
import { followImages } from "#control-plane/controllers/image-upkeep.ts";
import { createImageRelay } from "#control-plane/nodes/dispatcher/image-relay.ts";
import { pinImage } from "#control-plane/operations/images/images.ts";
import { discardImages } from "#control-plane/operations/tags/discard.ts";
import { DEPLOYMENT_WAIT_MS, recordTags } from "#control-plane/operations/tags/record.ts";
import { planUpkeep } from "#control-plane/operations/tags/upkeep.ts";
import { reasonToKeep } from "#control-plane/operations/volumes/stack-volumes.ts";
import { fixedFilters, missingImages } from "#control-plane/scheduler/filters.ts";
import { ResolveImage } from "#proto/gen/control.ts";
import { RecordTagsRequest, TagAction } from "#proto/gen/dispatcher.ts";
import { NodeState, VolumeRecord } from "#proto/gen/types.ts";
import { STACK_LABEL } from "#proto/model/object-names.ts";
import { APP, withBuilds } from "./testing/built-images.ts";
import { digestOf, errorOf, stackOf, webOf } from "./testing/two-stacks.ts";

describe("built images", () => {
  let cluster: Awaited<ReturnType<typeof withBuilds>>;
  beforeEach(async () => {
    cluster = await withBuilds();
  });
  const FOR_SHOP = { stack: "shop" };
  const ON_MANAGERS = { task: { placement: { constraints: ["node.role==manager"] } } };
  const taskSpec = () => cluster.state.serviceByName("shop_web").spec.task;
  const failure = async (call) => (await errorOf(call))?.message ?? "no error";
  const has = (id, source) => cluster.imagesOf(id).some(({ digest }) => digest === digestOf(source));
  const asWorker = { peer: { nodeId: "w3" }, signal: new AbortController().signal };

  describe("a name", () => {
    it("means the latest build for tokens and on other managers, whatever old copies are called", async () => {
      await cluster.build("m1", "one");
      await cluster.store("w3", "one");
      await cluster.build("m2", "two");
      for (const user of ["ci", "root"]) expect(await cluster.release("", { user })).to.equal(digestOf("two"));
    });

    it("does not fall to an earlier build when the latest is lost or removed", async () => {
      for (const id of ["m1", "w3"]) await cluster.store(id, "from before the upgrade");
      await cluster.record("m2", "two");
      expect(await failure(cluster.release(""))).to.contain("no node has the image");
      await cluster.record("m2", "two", { action: TagAction.TAG_REMOVED });
      await cluster.collect(2 * DEPLOYMENT_WAIT_MS);
      expect(await failure(cluster.release(""))).to.contain("no node has the image");
    });

    it("that is recorded late does not replace a later build", async () => {
      await cluster.store("m2", "late");
      await cluster.build("m1", "one");
      const change = { action: TagAction.TAG_NAMED, name: APP, digest: digestOf("late"), architecture: "amd64" };
      const record = async (ageMs) => {
        const request = RecordTagsRequest.fromPartial({ changes: [{ ...change, ageMs }] });
        await cluster.write((tx, ctx) => recordTags(tx, ctx, "m2", request));
        return cluster.release("");
      };
      cluster.clock.skip(60_000);
      expect([await record(600_000), await record(30_000)]).to.eql([digestOf("one"), digestOf("late")]);
    });

    it("has an image for each architecture", async () => {
      await cluster.describe("m2", { arch: "arm64" });
      await cluster.build("m2", "arm", { architecture: "arm64" });
      await cluster.build("m1", "amd");
      expect(await cluster.release("")).to.equal(digestOf("amd"));
      const task = { placement: { constraints: ["node.hostname==m2"] } };
      expect(await cluster.release("", { task })).to.equal(digestOf("arm"));
    });

    it("of a deployer does not stand in for a registry's image in other stacks", async () => {
      const image = "shop-express:latest";
      const { id } = [...cluster.state.all("user")].find(({ spec }) => spec.name === "ci");
      await cluster.build("m1", "own", { name: image, deployerId: id, user: "ci" });
      const questions = () => cluster.asked.filter(({ $case }) => $case === "image").length;
      expect([await cluster.release("", { user: "root", image }), questions()]).to.deep.equal([digestOf("own"), 0]);
      const other = { user: "root", stack: "billing", image };
      const unresolved = cluster.release("", { ...other, resolveImage: ResolveImage.RESOLVE_NEVER });
      expect(await failure(unresolved)).to.contain("write localhost/shop-express:latest");
      const away = Object.assign(new Map([[image, new TswarmError("unavailable", "away")]]), { stack: "billing" });
      expect(() => pinImage(cluster.state, image, "image", away)).to.throw("built by ci for other stacks");
      expect(await cluster.release("", { ...other, image: `localhost/${image}` })).to.equal(digestOf("own"));
      expect(await failure(cluster.release("", other))).to.contain("the registry has no such image");
      expect(questions()).to.equal(1);
    });

    it("of a deployer does not leave a manager with its own earlier build", async () => {
      const name = "shop-express:latest";
      const { id } = [...cluster.state.all("user")].find(({ spec }) => spec.name === "ci");
      await cluster.build("m1", "old", { name });
      await cluster.build("m2", "new", { name, deployerId: id, user: "ci" });
      const answers = new Map([[name, new TswarmError("not_found", "no such image")]]);
      const on = cluster.state.get("node", "m1");
      expect(pinImage(cluster.state, name, "image", answers, { on })).to.equal(digestOf("new"));
    });

    it("that also fits the stacks of another deployer is refused with one that works", async () => {
      await cluster.addUser("previews", { role: "deployer", stacks: ["shop-*"] });
      const build = (name) =>
        cluster.call("ci", "node.buildImage", { input: { $case: "start", value: { names: [name] } } });
      const message = await failure(build("localhost/shop-mail-worker"));
      expect(message).to.contain("also fits the stacks shop-* of others");
      await build(/such as (\S+)\./.exec(message)[1]);
    });
  });

  describe("a given digest", () => {
    it("is deployed although another job has taken the name, and is refused if no node has it", async () => {
      for (const source of ["one", "two"]) await cluster.build("m1", source, FOR_SHOP);
      expect(await cluster.release("one")).to.equal(digestOf("one"));
      expect(await failure(cluster.release("lost"))).to.contain(`no node has the image ${APP}@`);
    });

    it("of an earlier release is refused if it is lost, or if the user has lost its grant", async () => {
      await cluster.build("m2", "one");
      await cluster.release("one");
      await cluster.release("", { user: "root", image: "localhost/tools:1" });
      await cluster.build("m1", "two");
      await cluster.release("two");
      await cluster.describe("m2", { images: [] });
      const rollBack = (number) => cluster.call("ci", "restoreRelease", { name: "shop", number });
      expect(await failure(rollBack(2))).to.contain(`no node has the image ${APP}@`);
      expect(await failure(rollBack(3))).to.contain("--allow-image localhost/tools:1");
      await cluster.overflow("w3", ["one"]);
      await rollBack(2);
      expect(taskSpec().container.imageDigest).to.equal(digestOf("one"));
    });

    it("is ignored if the client has only changed the name", async () => {
      await cluster.build("m1", "one");
      expect(await cluster.release("shop-web:latest")).to.equal(digestOf("one"));
    });

    it("of a registry comes back for a deployer only if its stack has had it", async () => {
      const image = "registry.example/public:1";
      await cluster.release("", { image });
      await cluster.release("", { image: "registry.example/public:2" });
      expect(await cluster.release(image, { image })).to.equal(digestOf(image));
      expect((await errorOf(cluster.release("other", { image })))?.code).to.equal("forbidden");
    });

    it("is deployed, scheduled and sent among 2,000 images that no description lists", async () => {
      await cluster.build("m1", "latest");
      await cluster.overflow(
        "m2",
        Array.from({ length: 2_000 }, (_, i) => `old ${i}`),
      );
      const digest = await cluster.release("old 1500");
      expect([digest, missingImages(cluster.state, taskSpec())]).to.deep.equal([digestOf("old 1500"), []]);
      const frames = [{ frame: { $case: "image", value: { result: { $case: "data", value: Buffer.from("x") } } } }];
      const relay = createImageRelay(
        cluster.state,
        { open: async () => ({ frames, close() {} }) },
        { after: () => () => {} },
      );
      expect((await Array.fromAsync(relay({ digest, present: [] }, asWorker)))[0].sender).to.equal("m2");
    });

    it("that is lost is explained with the build that has its name now", async () => {
      await cluster.build("m2", "one");
      await cluster.release("one");
      await cluster.describe("m2", { images: [] });
      await cluster.build("m2", "two");
      const wanted = { serviceName: "shop_web", missingImages: missingImages(cluster.state, taskSpec()) };
      expect(fixedFilters.find(({ name }) => name === "image").explain([], wanted))
        .to.contain("m2 has another build")
        .and.contain(`service update --image ${APP} shop_web`);
    });
  });

  it("reach a worker only if their service may run there", async () => {
    const find = () => findImage(cluster.state, {}, { image: APP, copy: false }, asWorker);
    const unknown = await failure(find());
    await cluster.build("m1", "one");
    await cluster.release("one", ON_MANAGERS);
    expect(await failure(find()))
      .to.equal(unknown)
      .and.contain("a worker only gets");
    await cluster.release("one");
    expect((await find()).digest).to.equal(digestOf("one"));
  });

  it("get a second copy, again after the loss of a node, but not on an excluded worker", async () => {
    const targets = () =>
      planUpkeep(cluster.state, 0)
        .secondCopies.get(digestOf("one"))
        ?.map(({ id }) => id) ?? [];
    await cluster.build("m1", "one", FOR_SHOP);
    await cluster.release("one", ON_MANAGERS);
    expect(targets()).to.deep.equal(["m2"]);
    await cluster.store("m2", "one", []);
    await cluster.release("one");
    expect(targets()).to.deep.equal([]);
    await cluster.write((tx) => {
      const node = tx.get("node", "m1");
      tx.put("node", { ...node, status: { ...node.status, state: NodeState.NODE_DOWN } });
    });
    expect(targets()).to.deep.equal(["w3"]);
  });

  it("keep their name in the second copy", async () => {
    await cluster.build("m1", "one", FOR_SHOP);
    await cluster.release("one", ON_MANAGERS);
    const [clock, fetched] = [createManualClock(), []];
    const prefetch = { fetch: async (nodeId, { image }) => fetched.push(`${image} on ${nodeId}`) };
    const upkeep = followImages({ replicated: cluster, dispatcher: { prefetch }, clock });
    upkeep.start();
    await clock.pass(3_000);
    upkeep.stop();
    expect(fetched).to.deep.equal([`${APP} on m2`]);
  });

  it("are collected on all nodes, unless they have a name, wait for their deployment or were built by hand", async () => {
    await cluster.build("m1", "by hand");
    await cluster.build("m1", "slow job", FOR_SHOP);
    const sizes = [];
    for (let i = 0; i < 40; i++) {
      await cluster.build("m1", `release ${i}`, FOR_SHOP);
      await cluster.release(`release ${i}`);
      await cluster.store("w3", `release ${i}`, i === 0 ? [APP] : []);
      if (i === 1) await cluster.store("m1", "release 1", ["localhost/keep:1"]);
      await cluster.collect();
      sizes.push([cluster.state.get("tag", APP).images, cluster.imagesOf("m1"), cluster.imagesOf("w3")].flat().length);
    }
    expect(sizes[39]).to.equal(sizes[20]);
    for (const source of ["by hand", "slow job", "release 1", "release 31"])
      expect(has("m1", source), source).to.equal(true);
    expect(has("w3", "release 0")).to.equal(false);
    await cluster.collect(DEPLOYMENT_WAIT_MS);
    expect(has("m1", "slow job")).to.equal(false);
  });

  describe("of a removed stack", () => {
    const discard = async () => {
      await cluster.call("ci", "removeStack", { name: "shop" });
      await cluster.write((tx) => tx.delete("service", [...tx.all("service")].find((one) => one.pendingDelete).id));
      const { kept } = await cluster.write((tx) => discardImages(tx, "shop", () => true));
      await cluster.collect();
      return kept;
    };
    beforeEach(async () => {
      await cluster.build("m2", "one", FOR_SHOP);
      await cluster.release("one");
    });

    it("leave no record", async () => {
      await discard();
      expect([has("m2", "one"), cluster.state.count("tag")]).to.deep.equal([false, 0]);
    });

    it("stay if another stack uses them", async () => {
      await cluster.release("", { user: "root", stack: "billing" });
      expect([await discard(), cluster.imagesOf("m2")[0].names]).to.deep.equal([[APP], [APP]]);
    });

    it("only lose their name if another stack has built the same", async () => {
      await cluster.build("m2", "one", { stack: "billing", name: "billing-app:1" });
      await discard();
      expect([cluster.imagesOf("m2")[0].names, cluster.state.count("tag")]).to.deep.equal([["billing-app:1"], 1]);
    });
  });
});

describe("the volumes of a removed stack", () => {
  it("stay if they were external, may have been, or others use them, also when its services are gone", async () => {
    const { state, deploy, call, write } = await withBuilds();
    const mount = (source, labels = {}) => ({ type: "volume", source, target: `/${source}`, labels });
    const own = { [STACK_LABEL]: "shop" };
    const mounts = [mount("shop_data", own), mount("shop_shared", own), mount("shop_old"), mount("media")];
    await write((tx) => {
      for (const name of ["shop_old", "media"])
        tx.put("volume", VolumeRecord.fromPartial({ id: `m1/${name}`, nodeId: "m1", name }));
    });
    await deploy(stackOf("shop", [webOf("shop", { mounts })]));
    await deploy(stackOf("billing", [webOf("billing", { mounts: [mount("shop_shared")] })]));
    expect((await errorOf(call("ci", "removeStackData", { name: "shop", volumes: true })))?.code).to.equal("conflict");
    await write((tx) => tx.delete("service", tx.serviceByName("shop_web").id));
    const removed = [...mounts, mount("shop_of_an_earlier_version")].filter(
      ({ source: name }) => reasonToKeep(state, "shop", { name, nodeId: "m1" }) === undefined,
    );
    expect(removed).to.deep.equal([mounts[0]]);
  });
});
