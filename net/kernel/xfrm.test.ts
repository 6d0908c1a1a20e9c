// Checks states and policies with `ip xfrm`. States need a kernel with ESP (`make verify-release`).
import { expect } from "chai";
import type { NewState, Policy } from "#net/codec/xfrm.ts";
import { probeCapabilities } from "./capabilities.ts";
import { type ScratchNetns, scratchNetns } from "./testing/scratch-netns.ts";
import { Xfrm } from "./xfrm.ts";

const [A, B] = ["192.0.2.1", "192.0.2.2"] as const;
const [A6, B6] = ["2001:db8::1", "2001:db8::2"] as const;

describe("IPsec over netlink", () => {
  let netns: ScratchNetns;
  let xfrm: Xfrm;
  beforeEach(() => {
    netns = scratchNetns();
    xfrm = Xfrm.open(netns.path);
  });
  afterEach(() => {
    xfrm.close();
    netns.remove();
  });
  const listed = (what: "state" | "policy"): string =>
    netns.exec("ip", "-s", "-s", "xfrm", what, "list").replace(/\s+/g, " ").trim();

  const block: Policy = {
    family: "inet",
    direction: "in",
    source: "",
    destination: "",
    port: 4790,
    priority: 9,
    requires: undefined,
  };
  const encrypt: Policy = {
    ...block,
    direction: "out",
    source: A,
    destination: B,
    priority: 8,
    requires: { reqid: 77, spi: 0xabcdef01 },
  };

  it("sets policies that iproute2 shows, replaces and deletes them", () => {
    xfrm.policySet(block);
    const blocked = listed("policy");
    expect(blocked).to.match(/^src 0\.0\.0\.0\/0 dst 0\.0\.0\.0\/0 .*proto (udp|17) .*dport 4790 /);
    expect(blocked).to.match(/dir in action block .*priority 9 /);
    expect(xfrm.policyDump()).to.deep.equal([block]);
    xfrm.policyDel(block);
    expect(listed("policy")).to.equal("");
    xfrm.policySet(encrypt);
    xfrm.policySet({ ...encrypt, requires: { reqid: 77, spi: 0x1234 } });
    const shown = listed("policy");
    expect(shown).to.match(/^src 192\.0\.2\.1\/32 dst 192\.0\.2\.2\/32 .*dport 4790 /);
    expect(shown).to.match(
      /tmpl src 192\.0\.2\.1 dst 192\.0\.2\.2 proto esp spi 0x00001234.* reqid 77.* mode transport/,
    );
    expect(shown).to.contain("level required").and.to.contain("enc-mask ffffffff");
    const in6: Policy = { ...encrypt, family: "inet6", direction: "in", source: B6, destination: A6 };
    xfrm.policySet(in6);
    expect(xfrm.policyDump()).to.have.deep.members([{ ...encrypt, requires: { reqid: 77, spi: 0x1234 } }, in6]);
    expect(() => xfrm.policyDel(block)).to.throw(/in any to any port 4790: ENOENT/);
  });

  it("recognises policies of others in its dumps, and leaves out those for other packets", () => {
    const add = (text: string): void => void netns.exec("ip", ..."xfrm policy add".split(" "), ...text.split(" "));
    add("src 10.0.0.0/8 dst 0.0.0.0/0 dir out action block");
    add("dst 192.0.2.9/32 proto 6 dport 80 dir out action block");
    add("dst 192.0.2.9/32 proto 17 dport 80 dir fwd action block");
    expect(xfrm.policyDump()).to.deep.equal([]);
    add("dst 192.0.2.9/32 proto 17 dport 80 dir out tmpl proto ah reqid 5 mode transport");
    add("dst 192.0.2.9/32 proto 17 dport 80 dir in tmpl proto esp reqid 5 mode transport level use");
    add("dst 192.0.2.9/32 proto 17 dport 81 dir in action allow");
    expect(xfrm.policyDump().map(({ requires }) => requires?.reqid)).to.deep.equal([0, 0, 0]);
  });

  const state: NewState = {
    source: A,
    destination: B,
    spi: 0xabcdef01,
    reqid: 77,
    port: 4790,
    udpPort: 4792,
    keyAndSalt: Uint8Array.from({ length: 20 }, (_, i) => i + 1),
    replayWindow: 4096,
    softPacketLimit: 1000n,
  };

  it("adds states that iproute2 shows, and deletes them; or names what the kernel lacks", () => {
    const missing = probeCapabilities().esp;
    if (missing !== "") {
      expect(missing).to.match(/^add the ESP state .*E[A-Z]+/);
      expect(() => xfrm.stateAdd(state)).to.throw(/ESP state 192\.0\.2\.1 to 192\.0\.2\.2 spi 0xabcdef01: E/);
      return;
    }
    xfrm.stateAdd(state);
    const shown = listed("state");
    expect(shown).to.match(/^src 192\.0\.2\.1 dst 192\.0\.2\.2 proto esp spi 0xabcdef01.* reqid 77.* mode transport/);
    expect(shown)
      .to.match(/flag esn/)
      .and.to.match(/replay_window 4096/);
    expect(shown).to.contain("aead rfc4106(gcm(aes)) 0x0102030405060708090a0b0c0d0e0f1011121314 (160 bits) 128");
    expect(shown).to.match(/sel src 192\.0\.2\.1\/32 dst 192\.0\.2\.2\/32 proto (udp|17).* dport 4790/);
    expect(shown).to.contain("soft 1000(packets), hard (INF)(packets)");
    const [dumped] = xfrm.stateDump();
    const { keyAndSalt: _, replayWindow: _w, softPacketLimit: _l, ...id } = state;
    expect(dumped).to.deep.include({ ...id, packets: 0n, bytes: 0n, replayed: 0, forged: 0 });
    expect(dumped!.addedAt).to.be.greaterThan(0);
    expect(() => xfrm.stateAdd(state)).to.throw(/EEXIST/);
    xfrm.stateAdd({ ...state, source: A6, destination: B6, keyAndSalt: new Uint8Array(36) });
    expect(xfrm.stateDump().map((s) => s.destination)).to.have.members([B, B6]);
    xfrm.stateDel(state);
    xfrm.stateDel({ ...state, source: A6, destination: B6 });
    expect(listed("state")).to.equal("");
    expect(() => xfrm.stateDel(state)).to.throw(/ESRCH/);
  });
});
