import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { distributionRoutes } from "#engine-api/routes/distribution.ts";
import { serviceRoutes } from "#engine-api/routes/services.ts";
import { fakeApi, fakeCall } from "#engine-api/testing/fake-api.ts";
import { ResolveImage } from "#proto/gen/control.ts";
import { PullPolicy } from "#proto/gen/types.ts";
import { APP, withBuilds } from "./testing/built-images.ts";
import { digestOf, errorOf, webOf } from "./testing/two-stacks.ts";

const image = "registry.example/app:1";
const FAILURES = ["forbidden", "not_found", "unavailable"].map((code) => new TswarmError(code, `it says ${code}`));

describe("the image of a registry", () => {
  let cluster: Awaited<ReturnType<typeof withBuilds>>;
  beforeEach(async () => {
    cluster = await withBuilds();
  });
  const release = (more = {}, built = "") => cluster.release(built, { user: "root", image, ...more });
  const failure = async (call) => (await errorOf(call))?.message ?? "no error";
  const web = () => cluster.state.serviceByName("shop_web");
  const digest = () => web().spec.task.container.imageDigest;

  for (const error of FAILURES)
    it(`is not replaced by an old one after the failure ${error.code}`, async () => {
      await release();
      await cluster.store("m1", image, []);
      cluster.registry.failure = error;
      const before = web();
      expect(await failure(release())).to.match(new RegExp(`${error.message}.*--resolve-image changed`));
      const { id, meta } = before;
      const update = { id, version: meta.version, spec: webOf("shop", { image }) };
      expect(await failure(cluster.call("root", "updateService", update))).to.contain(error.message);
      expect(web()).to.equal(before);
      expect(await release({ resolveImage: ResolveImage.RESOLVE_CHANGED })).to.equal(digestOf(image));

      const create = { spec: { annotations: { name: "new" }, task: { container: { image } } } };
      expect(await failure(cluster.call("root", "createService", create))).to.contain("--no-resolve-image");
      const { service } = await cluster.call("root", "createService", { ...create, noResolveImage: true });
      expect(service.spec.task.container.imageDigest).to.equal(digestOf(image));
    });

  it("is not hidden by a build, which counts only for its own deployment", async () => {
    await cluster.build("m1", "one", { name: image, stack: "shop" });
    expect(await release({}, "one")).to.equal(digestOf("one"));
    expect(await release()).to.equal(digestOf(image));
  });

  for (const name of [image, "acme/app:1"])
    it(`${name} is each latest load in a cluster without a registry, if the user says so`, async () => {
      cluster.registry.failure = FAILURES[2];
      for (const source of ["one", "two"]) {
        await cluster.build("m1", source, { name });
        expect(await failure(release({ image: name }))).to.contain(`the registry of ${name} can't be used`);
        expect(await release({ image: name, resolveImage: ResolveImage.RESOLVE_NEVER })).to.equal(digestOf(source));
      }
      const spec = webOf("shop", { image: name, pullPolicy: PullPolicy.PULL_NEVER }, { annotations: { name: "new" } });
      const { service } = await cluster.call("root", "createService", { spec });
      expect(service.spec.task.container.imageDigest).to.equal(digestOf("two"));
    });

  it("comes back in a rollback while the registry fails", async () => {
    await release();
    await release({ image: "registry.example/app:2" });
    cluster.registry.failure = FAILURES[0];
    await cluster.call("root", "restoreRelease", { name: "shop", number: cluster.state.releasesOf("shop")[1].number });
    expect(digest()).to.equal(digestOf(image));
  });

  describe("for Docker's clients", () => {
    const METHODS = ["getService", "updateService", "listNetworks", "getCluster"];
    const api = fakeApi({
      control: {
        ...Object.fromEntries(METHODS.map((name) => [name, (request) => cluster.call("root", name, request)])),
        findImage: async () => ({ digest: digestOf("built"), isLoaded: true }),
      },
      local: { getManifest: () => Promise.reject(FAILURES[0]) },
    });
    const request = { headers: {}, socket: {} };
    const send = (path, parts) => {
      const route = [...serviceRoutes, ...distributionRoutes].find((each) => each.path === path);
      return route.handle(fakeCall({ request, params: { id: "shop_web", name: image }, ...parts }), api);
    };
    const update = async (changes) => {
      const { Spec, Version } = (await send("/services/{id}")).body;
      Object.assign(Spec.TaskTemplate.ContainerSpec, changes);
      const query = new URLSearchParams({ version: Version.Index });
      return send("/services/{id}/update", { query, body: async () => JSON.parse(JSON.stringify(Spec)) });
    };

    for (const name of [APP, image])
      it(`${name} stays in an update of other settings, although a later build has the name`, async () => {
        await cluster.build("m1", "one", { name });
        await release({ image: name }, "one");
        await cluster.build("m1", "two", { name });
        await update({ Env: ["A=1"] });
        expect([web().spec.task.container.env, digest()]).to.eql([{ A: "1" }, digestOf("one")]);
        await update({ Image: `${name}@${digestOf("two")}` });
        await cluster.build("m1", "three", { name });
        cluster.registry.failure = FAILURES[0];
        await update({ Env: ["A=2"] });
        expect(digest()).to.equal(digestOf("two"));
      });

    it("is the present one for a client that removes the digest", async () => {
      await cluster.build("m1", "one", { name: APP });
      await release({ image: APP }, "one");
      await cluster.build("m1", "two", { name: APP });
      const { Spec } = (await send("/services/{id}")).body;
      await update({ Image: Spec.TaskTemplate.ContainerSpec.Image.split("@")[0] });
      expect(digest()).to.equal(digestOf("two"));
    });

    it("is refused if the registry fails, unless its name stays or the user has turned the lookup off", async () => {
      await release();
      cluster.registry.failure = FAILURES[0];
      expect(await failure(send("/distribution/{name}/json"))).to.equal(FAILURES[0].message);
      expect(await failure(update({ Image: image }))).to.contain("--resolve-image changed");
      await update({ Env: ["A=2"] });
      await cluster.build("m1", "loaded", { name: "registry.example/app:2" });
      expect(await failure(update({ Image: "registry.example/app:2" }))).to.contain("or write IMAGE@DIGEST");
      request.headers["user-agent"] = "Docker-Client/28.0.0 (linux)";
      const { body } = await update({ Image: "registry.example/app:2" });
      expect([digest(), body.Warnings[0]]).to.eql([
        digestOf("loaded"),
        "image registry.example/app:2 could not be accessed on a registry to record its digest: it says forbidden",
      ]);
    });
  });
});
