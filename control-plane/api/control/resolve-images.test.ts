import { expect } from "chai";
import { fieldError, TswarmError } from "#base/errors.ts";
import { allowMissingImages, pinImage } from "#control-plane/operations/images/images.ts";
import { withRegistryAuth } from "#control-plane/operations/images/registry-auth.ts";
import { commit, ctx, service } from "#control-plane/operations/testing/network-fixture.ts";
import { createState } from "#control-plane/state/state.ts";
import { putNode } from "#control-plane/state/testing/reported-records.ts";
import type { State } from "#control-plane/state/types.ts";
import type { AgentFrame, ResolveImageRequest, StreamRequest } from "#proto/gen/dispatcher.ts";
import {
  ContainerSpec,
  type DeepPartial,
  Node,
  NodeRole,
  PullPolicy,
  Service,
  type ServiceSpec,
} from "#proto/gen/types.ts";
import { type ResolveOptions, resolveImages, withKnownImage } from "./resolve-images.ts";

const AUTH = { registry: "r.example:5000", data: Buffer.from("joe") };

/** An agent whose registries have every image except "none". */
const fakeBroker = () => {
  const asked: ResolveImageRequest[] = [];
  async function* ask(_: string, make: () => NonNullable<StreamRequest["request"]>): AsyncGenerator<AgentFrame> {
    const request = make();
    if (request.$case !== "image" || request.value.request?.$case !== "resolve") throw new Error("unexpected request");
    const { value } = request.value.request;
    asked.push(value);
    if (value.image === "none") throw fieldError("not_found", "image", "unknown", "Check the name");
    yield { frame: { $case: "image", value: { result: { $case: "digest", value: `digest of ${value.image}` } } } };
  }
  return { asked, broker: { ask } };
};

describe("images of new services", () => {
  let state: State;
  beforeEach(() => {
    state = createState();
    const images = [
      { digest: "sha256:1", names: ["loaded:1"] },
      { digest: "sha256:2", names: ["pulled:1"], pulledNames: ["pulled:1"] },
    ];
    commit(state, (tx) =>
      putNode(tx, Node.fromPartial({ id: "n", spec: { role: NodeRole.MANAGER }, description: { images } })),
    );
  });

  const resolve = async (containers: DeepPartial<ContainerSpec>[], options: Partial<ResolveOptions> = {}) => {
    const { asked, broker } = fakeBroker();
    const specs = containers.map((container) => ContainerSpec.fromPartial(container));
    const answers = await resolveImages(state, broker, specs, { nodeId: "n", ...options });
    return { asked: asked.map(({ image }) => image), auths: asked.map(({ auth }) => String(auth)), answers };
  };
  const images = (...names: string[]) => names.map((image) => ({ image }));

  it("are looked up in the registry, unless a manager has loaded them", async () => {
    const all = images("loaded:1", "pulled:1", "new", "new", "localhost/x", "");
    expect((await resolve(all)).asked).to.deep.equal(["pulled:1", "new"]);
    expect((await resolve(all, { runsOn: "" })).asked).to.deep.equal(["new"]);
    expect((await resolve([{ image: "new", imageDigest: "sha256:9" }])).asked).to.deep.equal([]);
  });

  it("are looked up always or never if the pull policy says so", async () => {
    const policy = (pullPolicy: PullPolicy) => [
      { image: "loaded:1", pullPolicy },
      { image: "new", pullPolicy },
    ];
    expect((await resolve(policy(PullPolicy.PULL_ALWAYS))).asked).to.deep.equal(["loaded:1", "new"]);
    expect((await resolve(policy(PullPolicy.PULL_NEVER))).asked).to.deep.equal([]);
  });

  it("have an answer each: a digest, an error, or nothing if registries must not be asked", async () => {
    const { answers } = await resolve(images("new", "none"));
    expect(answers.get("new")).to.equal("digest of new");
    expect(answers.get("none")).to.be.instanceOf(TswarmError);
    const off = await resolve(images("new"), { isOff: true });
    expect([off.asked, [...off.answers]]).to.deep.equal([[], [["new", ""]]]);
  });

  it("are looked up with the credentials of the request, or else of the service", async () => {
    const image = `${AUTH.registry}/web`;
    const spec = service("web", [], { task: { container: { image } } });
    const stored = commit(state, (tx) => withRegistryAuth(tx, ctx, spec as ServiceSpec, [AUTH]));
    const container = stored.task!.container!;
    expect((await resolve([container, { image: "new" }])).auths).to.deep.equal(["joe", ""]);
    expect((await resolve([container], { auths: [{ ...AUTH, data: Buffer.from("ann") }] })).auths).to.deep.equal([
      "ann",
    ]);

    // A stack file has neither the credentials nor the digest.
    commit(state, (tx) => tx.put("service", Service.fromPartial({ id: "s", spec: stored })));
    const again = (keepsDigest: boolean) => withKnownImage(state, spec as ServiceSpec, keepsDigest).task!.container!;
    expect(again(false)).to.deep.include({ registryAuth: container.registryAuth, imageDigest: "" });
    expect(again(true).imageDigest).to.equal(container.imageDigest);
  });

  it("can stay without a digest if nobody has them, with a warning", () => {
    const pinned = (image: string) => {
      const refused = new Map([["none", fieldError("not_found", "image", "unknown", "Check the name")]]);
      const { answers, warnings } = allowMissingImages(state, ContainerSpec.fromPartial({ image }), refused, false);
      return [pinImage(state, image, "image", answers), warnings.length];
    };
    expect(["none", "localhost/none:1", "loaded:1"].map(pinned)).to.deep.equal([
      ["", 1],
      ["", 1],
      ["sha256:1", 0],
    ]);
  });

  it("share one secret for each registry, which changes with the password", () => {
    const spec = service("web", [], { task: { container: { image: `${AUTH.registry}/web` } } }) as ServiceSpec;
    const store = (password: string) => {
      const auth = { ...AUTH, data: Buffer.from(password) };
      return commit(state, (tx) => withRegistryAuth(tx, ctx, spec, [auth])).task!.container!.registryAuth!;
    };
    const first = store("a");
    expect(first.name).to.equal("registry-auth.r.example_5000");
    expect(store("a").id).to.equal(first.id);
    expect(store("b").id).not.to.equal(first.id);
    const other = service("web", []) as ServiceSpec;
    expect(commit(state, (tx) => withRegistryAuth(tx, ctx, other, [AUTH]))).to.equal(other);
  });
});
