import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { commit } from "#control-plane/operations/testing/network-fixture.ts";
import { createState } from "#control-plane/state/state.ts";
import { putNode } from "#control-plane/state/testing/reported-records.ts";
import type { State } from "#control-plane/state/types.ts";
import {
  type DeepPartial,
  Node,
  type NodeImage,
  NodeRole,
  type Platform,
  Service,
  ServiceSpec,
} from "#proto/gen/types.ts";
import { imageWarnings, isLoaded, type RegistryAnswers } from "./images.ts";
import { pinImages } from "./service-images.ts";

const IMAGE = "r.example/app:latest";
const AMD: Platform = { os: "linux", architecture: "amd64" };
const ARM: Platform = { os: "linux", architecture: "arm64" };
const AWAY: RegistryAnswers = new Map([[IMAGE, new TswarmError("unavailable", "connection refused")]]);

const answer = (digest: string, platforms?: Platform[], image = IMAGE): RegistryAnswers =>
  Object.assign(new Map([[image, digest]]), { platforms: new Map(platforms && [[image, platforms]]) });

describe("the image of a service", () => {
  let state: State;
  const addNode = (id: string, arch: string, images: DeepPartial<NodeImage>[] = []): void => {
    const description = { os: "linux", arch, images };
    commit(state, (tx) => putNode(tx, Node.fromPartial({ id, spec: { role: NodeRole.MANAGER }, description })));
  };
  beforeEach(() => {
    state = createState();
    addNode("a", "amd64");
  });
  const deploy = (
    before: Service | undefined,
    given: RegistryAnswers,
    platforms: Platform[] = [],
    image = IMAGE,
  ): Service => {
    const spec = ServiceSpec.fromPartial({ task: { container: { image }, placement: { platforms } } });
    return Service.fromPartial(pinImages(state, spec, before, given));
  };
  const platformsOf = ({ spec }: Service): Platform[] => spec!.task!.placement!.platforms;

  for (const image of [IMAGE, `${IMAGE}@sha256:2`])
    it(`${image} stays if the registry should not be asked, whatever the nodes have under its name`, () => {
      const before = deploy(undefined, answer("sha256:2", [AMD], image), [], image);
      addNode("b", "amd64", [{ digest: "sha256:1", names: [IMAGE], pulledNames: [IMAGE] }]);
      addNode("c", "amd64", [{ digest: "sha256:0", names: [IMAGE], pushedNames: [IMAGE] }]);
      expect(deploy(before, answer(""))).to.deep.equal(before);
      expect(() => deploy(before, AWAY)).to.throw(/connection refused.*--resolve-image changed/);
    });

  it("needs no registry if its name has the digest that the service uses", () => {
    const image = `${IMAGE}@sha256:2`;
    const before = deploy(undefined, answer("sha256:2", [AMD], image), [], image);
    expect(deploy(before, new Map([[image, AWAY.get(IMAGE)!]]), [], image)).to.deep.equal(before);
  });

  it("gives it platforms, which follow the image unless they are unknown", () => {
    const first = deploy(undefined, answer("sha256:1", [AMD]));
    expect(platformsOf(first)).to.deep.equal([AMD]);
    expect(platformsOf(deploy(first, answer("sha256:2", [AMD, ARM]), [AMD]))).to.deep.equal([AMD, ARM]);
    expect(platformsOf(deploy(first, answer("sha256:2")))).to.deep.equal([AMD]);
  });

  it("does not replace the user's platforms, or change a service that has none yet", () => {
    const chosen = deploy(undefined, answer("sha256:1", [AMD]), [AMD]);
    expect(platformsOf(deploy(chosen, answer("sha256:2", [AMD, ARM]), [AMD]))).to.deep.equal([AMD]);
    const earlier = deploy(undefined, answer("sha256:1"));
    expect(deploy(earlier, answer("sha256:1", [AMD]))).to.deep.equal(earlier);
  });

  it("limits it to the architecture on which the image was loaded", () => {
    addNode("b", "arm64", [{ digest: "sha256:1", names: ["localhost/app:1"] }]);
    expect(platformsOf(deploy(undefined, new Map(), [], "localhost/app:1"))).to.deep.equal([ARM]);
  });

  it("is the registry's after a push, and otherwise the build of the managers, if they agree", () => {
    addNode("b", "amd64", [{ digest: "sha256:1", names: [IMAGE], pushedNames: [IMAGE] }]);
    expect(isLoaded(state, IMAGE)).to.equal(false);
    addNode("c", "amd64", [{ digest: "sha256:2", names: [IMAGE] }]);
    const answers = Object.assign(new Map(), { loaded: new Set([IMAGE]) });
    const { container } = deploy(undefined, answers).spec!.task!;
    expect(container!.imageDigest).to.equal("sha256:2");
    expect(imageWarnings(state, container!, answers)[0]).to.contain("no registry was asked");
    for (const id of ["d", "e"]) addNode(id, "amd64", [{ digest: "sha256:3", names: [IMAGE] }]);
    expect(() => deploy(undefined, answers)).to.throw("is a different image on different nodes");
  });
});
