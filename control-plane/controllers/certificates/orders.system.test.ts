// More cases are in test-cluster/e2e/ingress/acme-orders.long.test.ts.
import { expect } from "chai";
import { CONCURRENT_ORDERS } from "./actions.ts";
import { ADDRESSES, type Site, startSite } from "./testing/site.ts";

describe("orders at pebble", function () {
  this.timeout(90_000);
  let site: Site;
  before(async () => {
    site = await startSite();
  });
  after(() => site.stop());

  it("are one for each host, a few at a time, with one account", async () => {
    const { leader, pebble } = site;
    const hosts = ["a", "b", "c", "slow", "split", "x".repeat(63)].map((name) => `${name}.example.com`);
    await site.point("slow.example.com", ADDRESSES.slow, [ADDRESSES.node]);
    await site.point("split.example.com", ADDRESSES.node, []);
    const open: number[] = [];
    leader.state.watch(() => open.push([...leader.state.all("certificate")].filter(({ order }) => order).length));
    await leader.route(...hosts);
    for (const host of hosts) {
      const stored = await leader.until(host, (one) => (one?.issued || one?.failure) && one);
      expect(stored.failure, host).to.equal(undefined);
      expect(stored.issued!.issuer).to.contain("Pebble");
    }
    expect([pebble.count("accounts"), pebble.count("orders")]).to.deep.equal([1, hosts.length]);
    expect(Math.max(...open)).to.be.within(2, CONCURRENT_ORDERS);
  });

  it("say why they fail", async () => {
    const expected = {
      "closed.example.com": "port_80_closed",
      "stranger.example.com": "name_points_elsewhere",
      "unused.example.com": "name_points_elsewhere",
      "nat.example.com": "port_80_closed",
      "blocked.example.com": "name_refused",
    };
    for (const name of ["closed", "stranger", "unused"] as const)
      await site.point(`${name}.example.com`, ADDRESSES[name]);
    await site.point("nat.example.com", ADDRESSES.unused, [ADDRESSES.node]);
    await site.leader.route(...Object.keys(expected));
    for (const [host, code] of Object.entries(expected)) {
      const failure = await site.leader.failed(host);
      expect(failure.code, failure.message).to.equal(code);
    }
  });
});
