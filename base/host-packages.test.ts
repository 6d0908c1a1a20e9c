import { expect } from "chai";
import { packageCommand, versionBelow } from "./host-packages.ts";

describe("the packages of a host", () => {
  it("have the names of its system, each once", () => {
    const missing = ["crun", "libnftables1", "nftables", "xz-utils"];
    expect(packageCommand("dnf", "install", missing)).to.equal("dnf install crun nftables xz");
    expect(packageCommand("apt-get", "reinstall", ["xz-utils"])).to.equal("apt-get install --reinstall xz-utils");
  });

  for (const [printed, minimum, tooOld] of [
    ["crun version 0.17\nspec: 1.0.0", "1.5", "0.17"],
    ["crun version 1.14.1", "1.5"],
    ["crun version 1.5", "1.5"],
    ["crun version UNKNOWN\nspec: 1.0.0", "1.5"],
    ["WARN[0000] failed to read a file\nbuildah version 1.23.1", "1.28", "1.23.1"],
    ["conmon version 2.0.9", "2.0.24", "2.0.9"],
    ["HA-Proxy version 2.2.9-2+deb11u6 2023/12/23", "2.6", "2.2.9"],
    ["HAProxy version 2.6.12-1+deb12u4", "2.6"],
    ["rsync  version 3.1.3  protocol version 31", "3.2", "3.1.3"],
    ["tcpdump version 4.9.3\nlibpcap version 1.9.1", "4.99", "4.9.3"],
  ])
    it(`compare ${JSON.stringify(printed)} with ${minimum}`, () =>
      expect(versionBelow(minimum, printed)).to.equal(tooOld));
});
