import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { silentLogger } from "#base/log.ts";
import { createSupervisor } from "#base/supervisor.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import type { LinkAddress } from "#node-agent/cluster/membership/address-successor.ts";
import {
  COEXISTENCE_MS,
  followAddress,
  LOOPBACK_MS,
  SETTLE_MS,
} from "#node-agent/cluster/membership/follow-address.ts";
import { createNodeStore, nodePaths } from "#node-agent/cluster/membership/node-store.ts";
import { sessionManagers } from "#node-agent/cluster/membership/state/known-managers.ts";
import type { Addresses } from "#node-agent/cluster/membership/state/node-state.ts";

const OLD = "192.0.2.10:2377";
const NEW = "192.0.2.20:2377";
const ONLY_MANAGER: Addresses = { advertise: OLD, listen: OLD, managers: [OLD] };

/** @param text such as "eth0 192.0.2.10/24" */
const parse = (text: string): LinkAddress => {
  const [link = "", cidr = "", remark] = text.split(" ");
  const mac = remark === "cloned" ? "02:00:00:00:00:02" : "02:00:00:00:00:01";
  return { link, mac, cidr, isUsable: remark !== "tentative", isDeprecated: remark === "deprecated" };
};

describe("following the node's address", () => {
  let dir: string;
  beforeEach(() => {
    dir = mkdtempSync(join(tmpdir(), "address-"));
  });
  afterEach(() => rmSync(dir, { recursive: true }));

  const start = async (initial: readonly string[], addresses = ONLY_MANAGER) => {
    const clock = createManualClock();
    const paths = nodePaths({ dataDir: dir, runDir: dir });
    const store = createNodeStore(paths);
    store.update({ addresses, manager: "member" });
    const supervisor = createSupervisor({ clock, logger: silentLogger, onChange: () => {} });
    const events: string[] = [];
    let present = initial;
    let notify = (): void => {};
    const manager = { stop: async () => void events.push("manager stops") };
    const session = { open: () => events.push(`session of ${store.state().addresses?.advertise}`) };
    const parts = { store, clock, logger: silentLogger, manager: manager as never, session: session as never };
    const watch = (onChange: () => void) => {
      notify = onChange;
      return { close() {} };
    };
    followAddress(parts, supervisor, { read: () => present.map(parse), watch }, () => {});
    await clock.pass(0);
    return {
      events,
      errors: supervisor.errors,
      dialled: () => sessionManagers(store.state(), ""),
      saved: (): Addresses => JSON.parse(readFileSync(paths.addresses, "utf8")),
      has(ms: number, ...next: string[]): Promise<void> {
        present = next;
        notify();
        return clock.pass(ms);
      },
    };
  };

  it("reports a missing address until it is back", async () => {
    const host = await start(["eth0 192.0.2.10/24"], { ...ONLY_MANAGER, managers: ["192.0.2.1:2377"] });
    await host.has(5_000);
    expect(host.errors().join()).to.match(/^address: this host no longer has the address 192.0.2.10\./);
    await host.has(0, "eth0 192.0.2.10/24");
    expect([host.errors(), host.events]).to.deep.equal([[], []]);
  });

  it("lets the agent reach the only manager while the address is missing", async () => {
    const host = await start(["eth0 192.0.2.10/24"]);
    await host.has(LOOPBACK_MS - 1);
    expect([host.dialled(), host.events]).to.deep.equal([[OLD], []]);
    await host.has(1);
    expect(host.dialled()).to.deep.equal(["127.0.0.1:2377"]);
    await host.has(0, "eth0 192.0.2.10/24");
    expect(host.dialled()).to.deep.equal([OLD]);
    expect(host.events.filter((event) => event === "manager stops")).to.have.length(2);
  });

  it("moves the node and its manager to a new address that has stayed", async () => {
    const host = await start(["eth0 192.0.2.10/24", "eth1 198.51.100.1/24"]);
    await host.has(1_000, "eth0 192.0.2.10/24", "eth0 192.0.2.20/24");
    await host.has(SETTLE_MS - 1, "eth0 192.0.2.20/24", "eth1 198.51.100.1/24");
    expect(host.saved().advertise).to.equal(OLD);
    await host.has(1, "eth0 192.0.2.20/24");
    expect(host.saved()).to.deep.include({ advertise: NEW, listen: NEW, managers: [NEW] });
    expect(host.events.slice(-2)).to.deep.equal(["manager stops", `session of ${NEW}`]);
    expect(host.errors()).to.deep.equal([]);
  });

  it("finds the link after a reboot, and keeps the port on which the manager listens", async () => {
    const before = await start(["eth0 192.0.2.10/24"], { ...ONLY_MANAGER, listen: "192.0.2.10:2400" });
    const after = await start([], before.saved());
    await after.has(SETTLE_MS, "eth0 203.0.113.7/24", "eth1 192.0.2.20/24");
    expect(after.saved()).to.include({ advertise: "203.0.113.7:2377", listen: "203.0.113.7:2400" });
  });

  it("uses the subnet if the link was never saved", async () => {
    const host = await start([]);
    await host.has(SETTLE_MS, "eth0 203.0.113.7/24", "eth1 192.0.2.20/24");
    expect(host.saved().advertise).to.equal(NEW);
  });

  for (const [what, addresses] of Object.entries({
    "on another link": ["eth1 192.0.2.20/24"],
    "of the other family": ["eth0 2001:db8::1/64"],
    "that is one of two": ["eth0 192.0.2.20/24", "eth0 192.0.2.21/24"],
    "that is link-local": ["eth0 169.254.3.4/16"],
    "without a subnet": ["eth0 192.0.2.20/32"],
    "that is not usable yet": ["eth0 192.0.2.20/24 tentative"],
    "that was there from the start": ["eth0 192.0.2.98/24"],
    "that has floated to this host before": ["eth0 192.0.2.99/24"],
  }))
    it(`does not follow an address ${what}`, async () => {
      const host = await start(["eth0 192.0.2.10/24", "eth0 192.0.2.98/24"]);
      await host.has(COEXISTENCE_MS, "eth0 192.0.2.10/24", "eth0 192.0.2.99/24");
      await host.has(3 * SETTLE_MS, ...addresses);
      expect([host.saved().advertise, host.errors().length]).to.deep.equal([OLD, 1]);
    });

  it("follows a new IPv6 prefix, although the old address stays for a while", async () => {
    const [old, next] = ["eth0 2001:db8:1::10/64", "eth0 2001:db8:2::10/64"];
    const advertise = "[2001:db8:1::10]:2377";
    const host = await start([old], { advertise, listen: advertise, managers: [advertise] });
    await host.has(2 * COEXISTENCE_MS, `${old} deprecated`, next);
    await host.has(SETTLE_MS, next);
    expect(host.saved().advertise).to.equal("[2001:db8:2::10]:2377");
  });

  it("moves one of several managers, but not a clone of its machine", async () => {
    const host = await start(["eth0 192.0.2.10/24"], { ...ONLY_MANAGER, managers: ["192.0.2.1:2377", OLD] });
    await host.has(3 * SETTLE_MS, "eth0 192.0.2.20/24 cloned");
    expect(host.saved().advertise).to.equal(OLD);
    await host.has(SETTLE_MS, "eth0 192.0.2.20/24");
    expect(host.saved().managers).to.deep.equal(["192.0.2.1:2377", NEW]);
  });

  it("does not follow an address that comes and goes", async () => {
    const host = await start(["eth0 192.0.2.10/24"]);
    for (let i = 0; i < 3; i++) {
      await host.has(SETTLE_MS - 1, "eth0 192.0.2.20/24");
      await host.has(100);
    }
    expect(host.saved().advertise).to.equal(OLD);
  });

  it("watches the host's own address behind NAT, but does not follow it", async () => {
    const host = await start(["eth0 10.0.0.5/24"], { ...ONLY_MANAGER, translated: "10.0.0.5" });
    await host.has(3 * SETTLE_MS, "eth0 10.0.0.5/24");
    expect(host.errors()).to.deep.equal([]);
    await host.has(3 * SETTLE_MS, "eth0 10.0.0.6/24");
    expect(host.saved()).to.include({ advertise: OLD, translated: "10.0.0.5" });
    expect(host.errors().join()).to.contain("10.0.0.5");
  });
});
