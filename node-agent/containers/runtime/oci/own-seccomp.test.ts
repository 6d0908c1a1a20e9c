import { expect } from "chai";
import { parseSeccompProfile } from "#specs/container/seccomp-profile.ts";
import { ownSeccomp } from "./own-seccomp.ts";

const target = { arch: "x64", kernel: "6.1.0-18-amd64", capabilities: ["CAP_CHOWN", "CAP_KILL"] } as const;
const filterOf = (profile: object) =>
  ownSeccomp(parseSeccompProfile(JSON.stringify({ defaultAction: "SCMP_ACT_ALLOW", ...profile }))!, target);

describe("a container's own seccomp profile", () => {
  for (const [conditions, isApplied] of [
    [{ includes: {}, excludes: null }, true],
    [{ includes: { arches: ["arm64", "amd64"] } }, true],
    [{ includes: { arches: ["arm64"] } }, false],
    [{ includes: { caps: ["CAP_CHOWN", "CAP_KILL"] } }, true],
    [{ includes: { caps: ["CAP_CHOWN", "CAP_BPF"] } }, false],
    [{ includes: { minKernel: "5.19" } }, true],
    [{ includes: { minKernel: "6.10" } }, false],
    [{ excludes: { arches: ["amd64"] } }, false],
    [{ excludes: { caps: ["CAP_BPF", "CAP_KILL"] } }, false],
    [{ excludes: { caps: ["CAP_BPF"], minKernel: "6.2" } }, true],
    [{ excludes: { minKernel: "6.1" } }, false],
  ] as const)
    it(`${isApplied ? "has" : "lacks"} a rule with ${JSON.stringify(conditions)}`, () => {
      const rule = { action: "SCMP_ACT_ERRNO", errnoRet: 0 };
      const { syscalls } = filterOf({ syscalls: [{ name: "chmod", ...rule, ...conditions }] });
      expect(syscalls).to.deep.equal(isApplied ? [{ names: ["chmod"], ...rule }] : []);
    });

  it("has the architectures of this node", () => {
    const archMap = [
      { architecture: "SCMP_ARCH_AARCH64", subArchitectures: null },
      { architecture: "SCMP_ARCH_X86_64", subArchitectures: ["SCMP_ARCH_X86"] },
    ];
    expect(filterOf({ archMap }).architectures).to.deep.equal(["SCMP_ARCH_X86_64", "SCMP_ARCH_X86"]);
  });
});
