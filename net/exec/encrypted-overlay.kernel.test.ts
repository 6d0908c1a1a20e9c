// Two hosts with an encrypted overlay, each in its own namespace, joined by a bridge in a third one. Everything on the
// bridge is captured, and no packet of the containers may be readable there.
//
// A kernel without ESP can encrypt nothing. There the test checks that nothing is sent unencrypted either. `make verify-release`
// runs it with Debian's kernel.

import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { expect } from "chai";
import { execute } from "#net/exec/executor.ts";
import { Kernel } from "#net/exec/kernel.ts";
import { learnSysctls, observe } from "#net/exec/observe.ts";
import {
  ADDRESSES,
  CONTAINERS,
  createEncryptedHosts,
  type EncryptedHosts,
  expectApplied,
  SIDES,
  type Side,
  secure,
  VTEPS,
  VTEPS6,
} from "#net/exec/testing/encrypted-hosts.ts";
import { capturedFrames, sendFrame, udpFrame, vxlanPayload } from "#net/exec/testing/raw-frames.ts";
import { reportMtu } from "#net/exec/testing/report-mtu.ts";
import { probeCapabilities } from "#net/kernel/capabilities.ts";
import { Xfrm } from "#net/kernel/xfrm.ts";
import { CIPHERS } from "#net/model/encryption.ts";
import type { HostNetworks } from "#net/model/host-networks.ts";
import { renderDifference } from "#net/plan/differences.ts";
import { planTarget, targetOf } from "#net/plan/plan-host.ts";
import { attach, bridgeNetwork, container, macOf, overlayNetwork, remote } from "#net/plan/testing/testdata.ts";

const PORT = 4790;
const UDP = 9999;
/** Repeated in the payload of every packet. */
const MARKER = "readable";
const markerHex = Buffer.from(MARKER).toString("hex");

const RECEIVER = `
const s = require("dgram").createSocket({ type: "udp4" });
s.on("message", (d) => process.stdout.write(d + "\\n"));
s.bind(${UDP}, "0.0.0.0", () => console.log("ready"));`;

describe("encrypted overlay of two hosts", function () {
  this.timeout(600_000);
  const children: ChildProcess[] = [];
  const received: string[] = [];
  let wornKeys = 0;
  const missing = probeCapabilities().esp;
  let pair: EncryptedHosts;
  let hosts: EncryptedHosts["hosts"];
  let segment: EncryptedHosts["segment"];

  const pingFrom = (side: Side, ...options: string[]): string => {
    const command = `ping -n ${options.join(" ")} -p ${markerHex} ${ADDRESSES[side === 0 ? 1 : 0]} || true`;
    return hosts[side].inside(CONTAINERS[side], "sh", "-c", command);
  };
  const ping = (...options: string[]): string => pingFrom(0, ...options);
  const counter = (side: Side, name: string): number =>
    Number(new RegExp(`^${name}\\s+(\\d+)`, "m").exec(hosts[side].netns.exec("cat", "/proc/net/xfrm_stat"))?.[1] ?? 0);
  const captured = (): Buffer => readFileSync(join(pair.folder, "capture"));
  const macOfUplink = (side: Side): string => hosts[side].netns.ip("link", "show", "uplink")[0].address as string;

  before(async () => {
    pair = createEncryptedHosts(() => void wornKeys++);
    ({ hosts, segment } = pair);
    const capture = ["-i", "segment", "--immediate-mode", "-U", "-Z", "root", "-w", join(pair.folder, "capture")];
    const tcpdump = spawn("ip", ["netns", "exec", segment.name, "tcpdump", ...capture]);
    children.push(tcpdump);
    await once(tcpdump.stderr, "data");
  });

  after(() => {
    for (const child of children) child.kill();
    pair.remove();
  });

  /**
   * Configures the first host without its reconciler, and sends pings in both directions after each operation. Returns the
   * answers.
   */
  const executeAndPing = (desired: HostNetworks): number => {
    const kernel = new Kernel(hosts[0].place);
    const state = observe(kernel);
    const target = targetOf(desired, state);
    learnSysctls(kernel, target, state);
    let answers = 0;
    execute(planTarget(target, state), kernel, (_, error) => {
      expect(error).to.equal(null);
      if (kernel.namespaces().includes("c-t2") && / 1 received/.test(ping("-c1", "-W0.1", "2>&1"))) answers++;
      pingFrom(1, "-c1", "-W0.1", "2>&1");
    });
    kernel.releaseAll();
    return answers;
  };

  describe("with the capture of each test", () => {
    afterEach(() => {
      expect(captured().includes(MARKER), "a packet of the containers was readable on the wire").to.equal(false);
    });
    if (missing === "") encryptedTests();
    else
      it("sends nothing, and reports why, if the kernel has no ESP", () => {
        for (const side of SIDES) {
          const { errors } = hosts[side].reconciler.apply(pair.desired(side));
          expect(errors.map(({ link }) => link)).to.include("esp");
          expect(errors.every(({ link }) => link === "esp")).to.equal(true);
        }
        expect(ping("-c2", "-W0.3")).to.match(/ 0 received/);
      });
  });

  describe("afterwards", () => {
    it("would have captured packets that are not encrypted", () => {
      const plain = overlayNetwork(1);
      for (const side of SIDES)
        expectApplied(hosts[side].reconciler.apply({ ...pair.desired(side), networks: [plain], encrypted: [] }));
      expect(ping("-c3", "-W5")).to.match(/ 3 received/);
      expect(captured().includes(MARKER)).to.equal(true);
    });

    it("leaves no IPsec configuration behind", () => {
      for (const { reconciler, netns } of hosts) {
        expectApplied(reconciler.teardown());
        expect(netns.exec("ip", "xfrm", "state") + netns.exec("ip", "xfrm", "policy")).to.equal("");
      }
    });
  });

  /** Sends a datagram from the first container, and waits until RECEIVER in the second one has it. */
  const deliver = async (text: string): Promise<void> => {
    const send = `require("dgram").createSocket("udp4").send("${text}", ${UDP}, "10.1.0.3", () => process.exit())`;
    hosts[0].inside("c-t2", process.execPath, "-e", send);
    while (!received.includes(text)) await delay(20);
  };

  const ends = { fromMac: macOf(2), toMac: macOf(3), from: ADDRESSES[0], to: ADDRESSES[1] };
  /** A VXLAN packet with a datagram from the first container to RECEIVER in the second one. */
  const forged = (text: string): Uint8Array => vxlanPayload(secure.vni, udpFrame(ends, UDP, text));
  /** Sends such a packet unencrypted to the second host, from the segment. */
  const inject = (text: string): void => {
    const outer = { fromMac: macOfUplink(0), toMac: macOfUplink(1), from: VTEPS[0], to: VTEPS[1] };
    sendFrame(segment.path, "p1", udpFrame(outer, PORT, forged(text)));
  };

  function encryptedTests(): void {
    it("sends nothing readable if the agent ends after any operation of the set-up", () => {
      expectApplied(hosts[1].reconciler.apply(pair.desired(1)));
      expect(executeAndPing(pair.desired(0))).to.be.greaterThan(0);
    });

    it("connects containers, at the full MTU", () => {
      pair.apply();
      expect(ping("-c3", "-i0.2", "-W5")).to.match(/ 3 received/);
      const [link] = JSON.parse(hosts[0].inside("c-t2", "ip", "-j", "link", "show", "eth0"));
      expect(link.mtu).to.equal(1416);
      // Without fragments: 28 bytes are headers.
      expect(ping("-c1", "-W5", "-M", "do", "-s", "1388")).to.match(/ 1 received/);
      const frames = segment
        .exec("tcpdump", "-Z", "root", "-n", "-r", join(pair.folder, "capture"), "ip")
        .trim()
        .split("\n");
      expect(frames.filter((line) => !/ESP\(spi=/.test(line))).to.deep.equal([]);
      expect(frames.length).to.be.greaterThan(7);
      for (const side of SIDES)
        expect(expectApplied(hosts[side].reconciler.repair(pair.desired(side))).drift).to.deep.equal([]);
    });

    it("carries the full MTU after a port of the other host has reported a smaller one", () => {
      reportMtu(hosts[0].netns, hosts[1].netns, VTEPS[1], 1450);
      expectApplied(hosts[0].reconciler.repair(pair.desired(0)));
      expect(pingFrom(1, "-c3", "-W5", "-M", "do", "-s", "1388")).to.match(/ [23] received/);
      expect(ping("-c3", "-W5", "-M", "want", "-s", "1388")).to.match(/ [23] received/);
      hosts[0].netns.exec("ip", "route", "flush", "cache");
      hosts[0].inside("c-t2", "ip", "route", "flush", "cache");
    });

    it("drops VXLAN packets that are not encrypted", async () => {
      const receiver = hosts[1].spawn("c-t3", process.execPath, "-e", RECEIVER);
      children.push(receiver);
      receiver.stdout.on("data", (data) => received.push(...String(data).trim().split("\n")));
      await once(receiver.stdout, "data");
      inject("injected");
      await delay(500);
      // An encrypted packet arrives, so the receiver works.
      await deliver("sent");
      expect(received).to.deep.equal(["ready", "sent"]);
    });

    it("drops packets that are sent a second time", () => {
      expect(ping("-c1", "-W5")).to.match(/ 1 received/);
      const packet = lastPacket(captured(), macOfUplink(1));
      const before = counter(1, "XfrmInStateSeqError");
      sendFrame(segment.path, "p1", packet);
      expect(counter(1, "XfrmInStateSeqError")).to.equal(before + 1);
      const xfrm = Xfrm.open(hosts[1].netns.path);
      expect(xfrm.stateDump().map(({ source, replayed }) => [source, replayed])).to.deep.include([VTEPS[0], 1]);
      xfrm.close();
    });

    it("loses no packet while the keys change", async () => {
      const stream = hosts[0].spawn("c-t2", "ping", "-n", "-i", "0.02", "-p", markerHex, "10.1.0.3");
      children.push(stream);
      let output = "";
      stream.stdout.on("data", (data) => (output += data));
      await once(stream.stdout, "data");
      for (let round = 0; round < 4; round++) {
        await pair.changeKeys(200);
        for (const { netns } of hosts) expect(netns.exec("ip", "xfrm", "state").match(/proto esp/g)).to.have.length(2);
      }
      stream.kill("SIGINT");
      await once(stream, "close");
      const [, sent, back] = /(\d+) packets transmitted, (\d+) received/.exec(output)!;
      expect(Number(sent)).to.be.greaterThan(50);
      // The last answer may still be on its way.
      expect(Number(back)).to.be.within(Number(sent) - 1, Number(sent));
    });

    it("reports a key that was used for many packets", async () => {
      const { netns } = hosts[0];
      const [, spi, algorithm] = /dst 192\.0\.2\.2\s+proto esp spi (\S+)[\s\S]*?aead (.+)/.exec(
        netns.exec("ip", "xfrm", "state"),
      )!;
      const id = `src ${VTEPS[0]} dst ${VTEPS[1]} proto esp spi ${spi} mode transport reqid ${CIPHERS["aes-gcm-128"].reqid}`;
      const selector = `sel src ${VTEPS[0]}/32 dst ${VTEPS[1]}/32 proto 17 dport ${PORT}`;
      const update = `${id} flag esn replay-window 4096 aead ${algorithm} ${selector} limit packet-soft 2`;
      netns.exec("ip", ..."xfrm state update".split(" "), ...update.split(" "));
      expect(wornKeys).to.equal(0);
      expect(ping("-c4", "-i0.2", "-W5")).to.match(/ 4 received/);
      await delay(500);
      expect(wornKeys).to.equal(1);
    });

    it("works between IPv6 addresses, and with longer keys", () => {
      const long = { ...secure, options: { encrypted: "aes-gcm-256" } };
      const moveTo = (vteps: readonly [string, string]): void => {
        for (const side of SIDES)
          hosts[side].encryption.setSelf({ nodeId: `node-${side}`, vtep: vteps[side], ownVtep: vteps[side] });
      };
      moveTo(VTEPS6);
      for (const side of SIDES) {
        const other = side === 0 ? 1 : 0;
        const keys = hosts[other].encryption.published();
        const peer = { nodeId: `node-${other}`, vtep: VTEPS6[other], cipher: "aes-gcm-256", keys } as const;
        const wanted: HostNetworks = {
          ...pair.desired(side),
          node: { vtep: VTEPS6[side], dataPathPort: 4789, managers: [] },
          networks: [long],
          remotes: [remote(long, 3 - side, VTEPS6[other])],
          encrypted: hosts[side].encryption.keysFor([peer]),
        };
        expectApplied(hosts[side].reconciler.apply(wanted));
        expect(expectApplied(hosts[side].reconciler.repair(wanted)).drift).to.deep.equal([]);
      }
      expect(ping("-c1", "-W5", "-M", "do", "-s", String(1396 - 28))).to.match(/ 1 received/);
      expect(ping("-c1", "-W5", "-M", "do", "-s", String(1396 - 27))).to.match(/ 0 received|100% packet loss/);
      moveTo(VTEPS);
      pair.apply();
    });

    it("sends and accepts nothing unencrypted while the policies are missing that others have deleted", async () => {
      for (const { netns } of hosts) netns.exec("ip", "xfrm", "policy", "flush");
      for (const side of SIDES) expect(pingFrom(side, "-c2", "-i0.2", "-W0.3")).to.match(/ 0 received/);
      inject("without policies");
      await delay(500);
      pair.apply();
      for (const side of SIDES) expectApplied(hosts[side].reconciler.repair(pair.desired(side)));
      expect(ping("-c2", "-i0.2", "-W5")).to.match(/ 2 received/);
      await deliver("with policies");
      expect(received).not.to.include("without policies");
    });

    it("accepts no repeated packet after others have deleted the state that remembers it", async () => {
      await deliver("once");
      const packet = lastPacket(captured(), macOfUplink(1));
      hosts[1].netns.exec("ip", "xfrm", "state", "flush");
      const { drift } = expectApplied(hosts[1].reconciler.repair(pair.desired(1)));
      expect(drift.map(({ object }) => object).filter((object) => object.startsWith("state"))).to.have.length(2);
      sendFrame(segment.path, "p1", packet);
      await delay(500);
      hosts[1].encryption.renew();
      pair.apply();
      await deliver("with new keys");
      expect(received.filter((text) => text === "once")).to.have.length(1);
    });

    it("returns nothing readable if the host's firewall rejects the packets", () => {
      const [, { netns }] = hosts;
      const reject = `chain input { type filter hook input priority 5; udp dport ${PORT} reject; }`;
      netns.exec("nft", `table inet firewall { ${reject}; }`);
      expect(ping("-c2", "-i0.2", "-W0.3")).to.match(/ 0 received/);
      netns.exec("nft", "delete table inet firewall");
      expect(ping("-c1", "-W5")).to.match(/ 1 received/);
    });

    it("sends nothing by the default route if a container loses its interface", () => {
      const [{ netns, reconciler, inside }] = hosts;
      const wanted = pair.desired(0);
      const bridge = bridgeNetwork(1);
      const containers = [container("t2", attach(bridge, 2), attach(secure, 2, "eth1"))];
      const withBridge = { ...wanted, networks: [...wanted.networks, bridge], containers };
      expectApplied(reconciler.apply(withBridge));
      netns.exec("ip", "route", "add", "default", "via", VTEPS[1]);
      expect(ping("-c2", "-i0.2", "-W5")).to.match(/ 2 received/);
      inside("c-t2", "ip", "link", "del", "eth1");
      expect(ping("-c2", "-i0.2", "-W0.3")).to.match(/ 0 received/);
      netns.exec("ip", "route", "del", "default");
      expectApplied(reconciler.repair(wanted));
      expect(ping("-c1", "-W5")).to.match(/ 1 received/);
    });

    it("accepts no packets from programs of the hosts", async () => {
      const packet = Buffer.from(forged("forged")).toString("hex");
      const send = `require("dgram").createSocket("udp4")
        .send(Buffer.from("${packet}", "hex"), ${PORT}, "${VTEPS[1]}", () => process.exit())`;
      for (const { netns } of hosts) netns.exec(process.execPath, "-e", send);
      await deliver("after the forged ones");
      expect(received).not.to.include("forged");
    });

    it("restores what others delete, with new keys", () => {
      expect(ping("-c4", "-i0.2", "-W5")).to.match(/ 4 received/);
      for (const what of ["state", "policy"] as const) hosts[0].netns.exec("ip", "xfrm", what, "flush");
      const { drift } = expectApplied(hosts[0].reconciler.repair(pair.desired(0)));
      expect(drift.map(renderDifference)).to.include(
        "host: ipsec policy in any to any port 4790 IPv4: missing (block)",
      );
      expect(drift.filter(({ object }) => object.startsWith("state"))).to.have.length(2);
      // The kernel counts from 1 again, and the other host has seen these numbers.
      expect(ping("-c2", "-i0.2", "-W1")).to.match(/ 0 received/);
      hosts[0].encryption.renew();
      pair.apply();
      expect(ping("-c2", "-i0.2", "-W5")).to.match(/ 2 received/);
    });

    it("sends nothing readable if the agent ends after any operation of the removal", () => {
      executeAndPing({ ...pair.desired(0), networks: [], containers: [], remotes: [], encrypted: [] });
      expectApplied(hosts[0].reconciler.teardown());
    });
  }
});

/** The last packet in a capture that was sent to this MAC. */
const lastPacket = (capture: Buffer, mac: string): Uint8Array =>
  capturedFrames(capture).findLast((frame) => frame.subarray(0, 6).toString("hex") === mac.replaceAll(":", ""))!;
