import { expect } from "chai";
import { ContainerSpec, PullPolicy } from "#proto/gen/types.ts";
import { usedImages, withDigests } from "./used-images.ts";

const registryAuth = { id: "secret" };
const container = ContainerSpec.fromPartial({
  image: "example.org/web",
  pullPolicy: PullPolicy.PULL_ALWAYS,
  registryAuth,
  mounts: [
    { type: "volume", source: "data", target: "/data" },
    { type: "image", source: "example.org/tools", target: "/tools", imageDigest: "sha256:1" },
    { type: "image", source: "tools", target: "/others" },
  ],
});

describe("the images of a container", () => {
  it("are its own and those of its mounts, with the credentials for the same registry", () =>
    expect(
      usedImages(container).map(({ image, imageDigest, pullPolicy, registryAuth: auth }) => [
        ...[image, imageDigest, pullPolicy, auth?.id],
      ]),
    ).to.deep.equal([
      ["example.org/web", "", PullPolicy.PULL_ALWAYS, "secret"],
      ["example.org/tools", "sha256:1", PullPolicy.PULL_ALWAYS, "secret"],
      ["tools", "", PullPolicy.PULL_ALWAYS, undefined],
    ]));

  it("get their digests together", () => {
    const pinned = withDigests(container, ({ image }, field) => `${image} at ${field}`);
    expect(pinned.imageDigest).to.equal("example.org/web at task.container.image");
    expect(pinned.mounts.map(({ imageDigest }) => imageDigest)).to.deep.equal([
      "",
      "example.org/tools at task.container.mounts[1].source",
      "tools at task.container.mounts[2].source",
    ]);
  });
});
