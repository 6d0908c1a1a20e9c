import { expect } from "chai";
import { digestFor, listedBlobs } from "./manifest.ts";

const digest = (digit: string): string => `sha256:${digit.repeat(64)}`;
const json = (value: unknown): Buffer => Buffer.from(JSON.stringify(value));

describe("manifests of registries", () => {
  const config = { digest: digest("c"), size: 2 };
  const entry = (digit: string, architecture: string, variant?: string) => ({
    digest: digest(digit),
    platform: { os: "linux", architecture, variant },
  });

  it("an index gives the variant that every processor can run", () => {
    const manifests = [entry("1", "amd64", "v3"), entry("2", "amd64"), entry("3", "arm", "v7")];
    const index = json({ manifests });
    expect(["amd64", "arm"].map((name) => digestFor("web", index, name))).to.deep.equal([digest("2"), digest("3")]);
    expect(() => digestFor("web", index, "s390x")).to.throw("web has no image for s390x. Choose one of amd64, arm.");
    expect(digestFor("web", json({ manifests: [{ digest: digest("4") }] }), "amd64")).to.equal(digest("4"));
    expect(digestFor("web", json({ config }), "amd64")).to.equal(undefined);
  });

  it("an index must have digests", () => {
    for (const listed of [null, { ...entry("1", "amd64"), digest: "sha256:../x" }])
      expect(() => digestFor("web", json({ manifests: [listed] }), "amd64")).to.throw("instead of a sha256 digest");
  });

  const refused: readonly [string, Buffer][] = [
    ["is not JSON", Buffer.from("<html>")],
    ["obsolete schema 1", json({ schemaVersion: 1 })],
    ["lists another index", json({ manifests: [] })],
    ['"sha256:../x" instead of a sha256 digest', json({ config: { ...config, digest: "sha256:../x" } })],
    ["no valid size", json({ config, layers: [{ digest: digest("1"), size: -1 }] })],
    ["at another URL", json({ config, layers: [{ ...config, urls: ["http://127.0.0.1/"] }] })],
  ];
  for (const [reason, manifest] of refused)
    it(`are refused: ${reason}`, () => expect(() => listedBlobs("web", manifest)).to.throw(reason));
});
