import { expect } from "chai";
import { parseSeccompProfile, profileProblem, seccompSetting } from "./seccomp-profile.ts";

const action = "SCMP_ACT_ALLOW";
const withRule = (rule: object) => ({ defaultAction: action, syscalls: [{ names: ["read"], action, ...rule }] });

describe("seccomp profiles", () => {
  it("keep all 64 bits of an argument", () => {
    const text = JSON.stringify(withRule({ args: [{ value: 7, op: "SCMP_CMP_EQ" }] }));
    const profile = parseSeccompProfile(text.replace("7", "18446744073709551615"));
    expect(JSON.stringify(profile)).to.contain('"value":18446744073709551615,');
  });

  it("mean no filter if they are empty", () => {
    expect(parseSeccompProfile("{}")).to.equal(undefined);
  });

  it("are chosen by the last option", () => {
    expect(seccompSetting(["seccomp=unconfined", "seccomp:{\n}", "no-new-privileges"])).to.equal("{\n}");
    expect(seccompSetting([])).to.equal("builtin");
  });

  for (const [profile, reason] of [
    [[], "it is not an object"],
    [{ ...withRule({}), defaultAction: "" }, "defaultAction is missing"],
    [{ ...withRule({}), listenerPath: "/run/agent.sock" }, "listenerPath is not supported"],
    [{ ...withRule({}), architectures: ["A"], archMap: [{ architecture: "A" }] }, "'architectures' or 'archMap'"],
    [withRule({ name: "write" }), "use either 'name' or 'names'"],
    [withRule({ action: "SCMP_ACT_NOTIFY" }), "syscalls[0].action is missing or not supported"],
    [withRule({ errnoRet: -1 }), "syscalls[0].errnoRet is out of range"],
    [withRule({ args: [{ index: 6, op: "SCMP_CMP_EQ" }] }), "syscalls[0].args[0].index is out of range"],
    [withRule({ includes: { minKernel: "4" } }), "syscalls[0].includes.minKernel is not a version"],
  ] as const)
    it(`are refused if ${reason}`, () => {
      expect(profileProblem(JSON.stringify(profile))?.reason).to.contain(reason);
    });
});
