import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "chai";
import { silentLogger as logger } from "#base/log.ts";
import { createManualClock, type ManualClock } from "#base/testing/manual-clock.ts";
import { type ScratchNetns, scratchNetns } from "#net/kernel/testing/scratch-netns.ts";
import { kernelAddresses, ownInterfaces } from "#node-agent/cluster/membership/kernel-addresses.ts";
import { watchHostAddresses } from "#node-agent/network/reconciler/host-addresses.ts";
import { type HoldStatus, holdAddress } from "./hold.ts";
import { readPlacements } from "./placement.ts";

const [HOST_MAC, PEER_MAC] = ["02:00:00:00:00:01", "02:00:00:00:00:02"];

for (const [prefix, length] of [
  ["192.0.2.", "24"],
  ["2001:db8::", "64 nodad"],
])
  describe(`holding the floating address ${prefix}3`, function () {
    this.timeout(20_000);
    const address = `${prefix}3`;
    let host: ScratchNetns;
    let peer: ScratchNetns;
    let clock: ManualClock;
    let status: HoldStatus | undefined;
    let end: (() => void) | undefined;
    const ip = (netns: ScratchNetns, line: string) => netns.ip(...line.split(" "));
    const isOnLink = (): boolean => ip(host, "addr show eth0")[0].addr_info.some(({ local }) => local === address);
    const problemOf = (which: string): string | undefined => readPlacements(host.path, [which])[0]?.problem;
    const until = async (isDone: () => boolean): Promise<void> => {
      for (let i = 0; i < 200 && !isDone(); i++) await sleep(50);
      expect(isDone(), String(isDone)).to.equal(true);
    };
    const hold = (hasHook = false): void => {
      end = holdAddress({
        netnsPath: host.path,
        placement: readPlacements(host.path, [address], hasHook)[0]!,
        clock,
        hasLease: () => true,
        hasHook: () => hasHook,
        onStatus: (next) => (status = next),
        onError: (error) => expect.fail(String(error)),
      });
    };

    beforeEach(async () => {
      [host, peer, clock, status, end] = [scratchNetns(), scratchNetns(), createManualClock(), undefined, undefined];
      ip(host, `link add eth0 address ${HOST_MAC} type veth peer name eth0 address ${PEER_MAC} netns ${peer.name}`);
      for (const [i, netns] of [host, peer].entries()) {
        ip(netns, `addr add ${prefix}${i + 1}/${length} dev eth0`);
        ip(netns, "link set eth0 up");
      }
      await until(() => [host, peer].every((netns) => ip(netns, "link show eth0")[0].operstate === "UP"));
    });
    afterEach(() => {
      end?.();
      for (const netns of [host, peer]) netns.remove();
    });

    it("with a hook, belongs on the link of the default route if it is on no LAN", () => {
      const far = prefix!.includes(":") ? "2001:db8:7::7" : "198.51.100.7";
      const linksOf = (hasHook: boolean): string[] => readPlacements(host.path, [far], hasHook).map(({ link }) => link);
      expect(linksOf(true)).to.deep.equal([]);
      ip(host, `route add default via ${prefix}2`);
      expect([linksOf(false), linksOf(true)]).to.deep.equal([[], ["eth0"]]);
    });

    it("with a hook, is held although the network answers for it", async () => {
      ip(peer, `addr add ${address}/${length} dev eth0`);
      hold(true);
      await clock.pass(3_000);
      expect(status).to.deep.equal({ isHeld: true, problem: "" });
    });

    it("redirects neighbours, is not the host's own, and expires without refreshes", async () => {
      ip(peer, `neigh add ${address} dev eth0 lladdr 02:00:00:00:00:09 nud reachable`);
      hold();
      await clock.pass(100);
      expect(isOnLink()).to.equal(true);
      expect(ip(host, `route get ${prefix}2`)[0].prefsrc).to.equal(`${prefix}1`);
      for (const own of [kernelAddresses(host.path).read(), ownInterfaces(host.path)])
        expect(JSON.stringify(own)).to.include(`${prefix}1`).and.not.include(address);
      await until(() => ip(peer, `neigh show ${address}`)[0].lladdr === HOST_MAC);
      await until(() => !isOnLink());
    });

    it("waits while another machine has it, and reports one that takes it later", async () => {
      const problem = `another machine on eth0 uses it, with the MAC ${PEER_MAC}`;
      ip(peer, `addr add ${address}/${length} dev eth0`);
      hold();
      await clock.pass(5_000);
      expect([status, isOnLink()]).to.deep.equal([{ isHeld: false, problem }, false]);
      ip(peer, `addr flush to ${address}`);
      await clock.pass(5_000);
      expect(status).to.deep.equal({ isHeld: true, problem: "" });
      ip(peer, `addr add ${address}/${length} dev eth0`);
      await clock.pass(11_000);
      expect(status).to.deep.equal({ isHeld: true, problem });
      end!();
      end = undefined;
      expect(isOnLink()).to.equal(false);
    });

    it("leaves the host's list of addresses without a delay", async () => {
      hold();
      await clock.pass(100);
      const watched = watchHostAddresses({ netnsPath: host.path, clock, logger, onChange: () => {} });
      try {
        expect(watched.current().join()).to.include(address);
        end!();
        end = undefined;
        await until(() => !watched.current().join().includes(address));
      } finally {
        watched.stop();
      }
    });

    it("needs a link on its LAN with a carrier, and leaves the host's own address alone", async () => {
      expect([address, "198.51.100.1", `${prefix}1`].map(problemOf)).to.deep.equal([
        "",
        undefined,
        "the host has this address as its own",
      ]);
      ip(peer, "link set eth0 down");
      await until(() => problemOf(address) === "eth0 has no carrier");
    });
  });
