import { expect } from "chai";
import { Issues } from "#specs/issues.ts";
import { checkDevices, parseDevice, parseDeviceRule, renderDevice } from "./devices.ts";

describe("devices", () => {
  it("have the format of docker run --device", () => {
    const [source, target] = ["/dev/sda", "/dev/disk"];
    for (const [written, device] of [
      ["/dev/sda", { source, target: source, permissions: "rwm" }],
      ["/dev/sda:r", { source, target: source, permissions: "r" }],
      ["/dev/sda:/dev/disk", { source, target, permissions: "rwm" }],
      ["/dev/sda:/dev/disk:wr", { source, target, permissions: "wr" }],
      ["nvidia.com/gpu=0", { source: "nvidia.com/gpu=0", target: "nvidia.com/gpu=0", permissions: "rwm" }],
    ] as const) {
      expect(parseDevice(written)).to.deep.equal(device);
      expect(renderDevice(device)).to.equal(written);
    }
    for (const written of ["", "sda", "nvidia.com/gpu", "/a:b", "/a:rr", "/a:/b:", "/a:/b:x", "/a:/b:r:w"])
      expect(parseDevice(written), written).to.equal(undefined);
  });

  it("can be allowed by rules of the kernel's control groups", () => {
    expect(parseDeviceRule("c 189:* rwm")).to.deep.equal({
      type: "c",
      major: 189,
      minor: undefined,
      permissions: "rwm",
    });
    expect(parseDeviceRule("a *:* r")).to.include({ type: "a", major: undefined, permissions: "r" });
    for (const written of ["", "c 189 r", "d 1:1 r", "c 1:1", "c 1:1 rr", "c 1:1 x", "c 1:-1 r"])
      expect(parseDeviceRule(written), written).to.equal(undefined);
  });

  it("need absolute paths, permissions and different targets", () => {
    const issues = new Issues();
    checkDevices(issues, "d", [
      { source: "a", target: "", permissions: "" },
      { source: "/a", target: "/x", permissions: "r" },
      { source: "/b", target: "/x", permissions: "rwm" },
    ]);
    expect(issues.list.map(({ field }) => field)).to.deep.equal([
      "d[0].source",
      "d[0].target",
      "d[0].permissions",
      "d[2].target",
    ]);
  });
});
