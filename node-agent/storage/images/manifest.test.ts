import { expect } from "chai";
import { indexEntries, listedBlobs } from "./manifest.ts";

const digest = (digit: string): string => `sha256:${digit.repeat(64)}`;
const json = (value: unknown): Buffer => Buffer.from(JSON.stringify(value));

describe("manifests of registries", () => {
  const config = { digest: digest("c"), size: 2 };
  const entry = (digit: string, architecture: string, variant?: string) => ({
    digest: digest(digit),
    platform: { os: "linux", architecture, variant },
  });

  it("an index must have digests", () => {
    for (const listed of [null, { ...entry("1", "amd64"), digest: "sha256:../x" }])
      expect(() => indexEntries("web", json({ manifests: [listed] }))).to.throw("instead of a sha256 digest");
  });

  const refused: readonly [string, Buffer][] = [
    ["is not JSON", Buffer.from("<html>")],
    ["not a container image", json({ config: { ...config, mediaType: "application/vnd.cncf.helm.config.v1+json" } })],
    ['"sha256:../x" instead of a sha256 digest', json({ config: { ...config, digest: "sha256:../x" } })],
    ["no valid size", json({ config, layers: [{ digest: digest("1"), size: -1 }] })],
  ];
  for (const [reason, manifest] of refused)
    it(`are refused: ${reason}`, () => expect(() => listedBlobs("web", manifest)).to.throw(reason));
});
