// Two hosts with an overlay. The second one is behind a gateway that translates its address and lets only UDP pass. For
// the encrypted network, `make verify-release` runs this with Debian's kernel.

import { expect } from "chai";
import {
  ADDRESSES,
  CONTAINERS,
  createEncryptedHosts,
  type EncryptedHosts,
  expectApplied,
  SIDES,
  type Side,
} from "#net/exec/testing/encrypted-hosts.ts";
import { probeCapabilities } from "#net/kernel/capabilities.ts";
import { overlayNetwork } from "#net/plan/testing/testdata.ts";

describe("overlay with a host behind NAT", function () {
  this.timeout(600_000);
  const missing = probeCapabilities().esp;
  let pair: EncryptedHosts;
  before(() => {
    pair = createEncryptedHosts(undefined, true);
  });
  after(() => pair.remove());

  const ping = (from: Side, to: string, ...options: readonly string[]): string =>
    pair.hosts[from].inside(CONTAINERS[from], "sh", "-c", `ping -n -c1 -W5 ${options.join(" ")} ${to} || true`);

  it("connects containers in both directions", () => {
    const plain = overlayNetwork(1);
    for (const side of SIDES)
      expectApplied(pair.hosts[side].reconciler.apply({ ...pair.desired(side), networks: [plain], encrypted: [] }));
    expect(ping(0, ADDRESSES[1])).to.match(/ 1 received/);
    expect(ping(1, ADDRESSES[0])).to.match(/ 1 received/);
  });

  it("sends ESP in UDP packets on encrypted networks, or says what the kernel lacks", () => {
    if (missing !== "") {
      expect(pair.hosts[1].reconciler.apply(pair.desired(1)).errors.map(({ link }) => link)).to.include("esp");
      return;
    }
    pair.apply();
    for (const side of SIDES)
      expect(expectApplied(pair.hosts[side].reconciler.repair(pair.desired(side))).drift).to.deep.equal([]);
    const [link] = JSON.parse(pair.hosts[0].inside(CONTAINERS[0], "ip", "-j", "link", "show", "eth0"));
    const largest = link.mtu - 28;
    expect(ping(0, ADDRESSES[1], "-M", "do", "-s", String(largest))).to.match(/ 1 received/);
    expect(ping(1, ADDRESSES[0], "-M", "do", "-s", String(largest))).to.match(/ 1 received/);
  });
});
