import { expect } from "chai";
import { architectureOf, bestFirst, checkPlatform, nodeArchitecture, parsePlatform } from "./platform.ts";

describe("architectureOf", () => {
  for (const [platform, architecture] of [
    ["", nodeArchitecture],
    ["linux", nodeArchitecture],
    ["LINUX", nodeArchitecture],
    ["linux/arm64/v8", "arm64"],
    ["linux/x86_64", "amd64"],
    ["s390x", "s390x"],
  ] as const)
    it(platform || "none", () => expect(architectureOf(platform)).to.equal(architecture));

  for (const [platform, message] of [
    ["   ", "is an invalid OS component"],
    ["/", "is an invalid OS component"],
    ["macos", "operating system is not supported"],
    ["windows/amd64", "operating system is not supported"],
    ["foobar", "unknown operating system or architecture"],
  ] as const)
    it(`refuses "${platform}"`, () => expect(() => architectureOf(platform)).to.throw(message));
});

describe("checkPlatform", () => {
  it("finds an image only for its own platform", () => {
    const check = (platform: string) => () => checkPlatform("web", JSON.stringify({ architecture: "arm64" }), platform);
    for (const platform of ["", "linux/arm64/v8", "aarch64"]) expect(check(platform), platform).not.to.throw();
    expect(check("linux/amd64")).to.throw("the image web on this node is for linux/arm64, not linux/amd64");
    expect(check("foobar")).to.throw("unknown operating system");
  });
});

describe("bestFirst", () => {
  for (const [wanted, offered, expected] of [
    ["arm/v7", "arm/v5 arm/v8 arm/v7 arm/v6", "arm/v7 arm/v6 arm/v5"],
    ["arm", "arm/v6 arm/7", "arm/7 arm/v6"],
    ["arm/v6", "arm arm/v7", ""],
    ["armel", "arm/v7 arm/v6", "arm/v6"],
    ["amd64", "386 amd64/v3 amd64/v2 x86_64 arm64", "x86_64 amd64/v2 amd64/v3 386"],
    ["amd64/v3", "amd64 amd64/v4 amd64/v2", "amd64/v2 amd64"],
    ["arm64/v8", "arm/v6 arm/v7 arm64/v9 aarch64", "aarch64 arm/v7 arm/v6"],
    ["386", "amd64", ""],
  ] as const)
    it(`${wanted} among ${offered}`, () => {
      const entries = offered.split(" ").map((name) => ({ name, platform: parsePlatform(`linux/${name}`) }));
      expect(
        bestFirst(entries, parsePlatform(`linux/${wanted}`))
          .map(({ name }) => name)
          .join(" "),
      ).to.equal(expected);
    });
});
