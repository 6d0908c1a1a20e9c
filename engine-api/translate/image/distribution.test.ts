import { expect } from "chai";
import { distributionToDocker } from "#engine-api/translate/image/distribution.ts";

describe("images in registries for Docker's clients", () => {
  const read = (manifest: object) =>
    distributionToDocker({ digest: "sha256:1", manifest: Buffer.from(JSON.stringify(manifest)) });

  it("have the platforms of an index", () => {
    const platform = { os: "linux", architecture: "arm64" };
    const index = {
      mediaType: "x",
      manifests: [{ platform }, { platform: { os: "unknown", architecture: "unknown" } }],
    };
    expect(read(index)).to.deep.equal({
      Descriptor: { mediaType: "x", digest: "sha256:1", size: JSON.stringify(index).length },
      Platforms: [platform],
    });
  });

  it("may consist of a single manifest", () => {
    expect(read({ config: {} })).to.deep.equal({
      Descriptor: { mediaType: "application/vnd.oci.image.manifest.v1+json", digest: "sha256:1", size: 13 },
      Platforms: [],
    });
  });
});
