// The life of orders at pebble, with a leader in this process whose clock can be set forward.
import { expect } from "chai";
import {
  createOrder,
  finalizeOrder,
  readOrder,
  registerAccount,
  requestValidation,
} from "#control-plane/controllers/certificates/acme/thread.ts";
import { KEEP_UNUSED_MS, renewalTime } from "#control-plane/controllers/certificates/plan.ts";
import { openStore } from "#control-plane/controllers/certificates/store.ts";
import type { TestLeader } from "#control-plane/controllers/certificates/testing/leader.ts";
import { type Pebble, startPebble } from "#control-plane/controllers/certificates/testing/pebble.ts";
import { ADDRESSES, type Site, startSite } from "#control-plane/controllers/certificates/testing/site.ts";
import { eventually } from "#test-cluster/e2e/fixture.ts";

const HOST = "shop.example.com";

describe("an order", function () {
  this.timeout(120_000);
  let site: Site;
  let leader: TestLeader;
  let pebble: Pebble;
  beforeEach(async () => {
    site = await startSite();
    ({ leader, pebble } = site);
  });
  afterEach(() => site.stop());

  it("is continued by the next leader in each state", async () => {
    leader.stop();
    const store = openStore(leader, new AbortController().signal);
    const login = { authority: pebble.acme, account: await registerAccount(pebble.acme, undefined) };
    await store.updateIssuers({ account: login.account });
    const begin = async (state: string): Promise<void> => {
      const host = `${state}.example.com`;
      const order = await createOrder(login, host);
      await store.update(host, { order });
      if (state === "created") return;
      const pending = await readOrder(login, order.url);
      if (pending.needs !== "validation") throw new Error(`a new order needs ${pending.needs}`);
      await store.update(host, { order: { ...order, challenges: [pending.http!.challenge] } });
      if (state === "published") return;
      await site.caughtUp("n1");
      await requestValidation(login, pending.http!.url);
      if (state === "validating") return;
      const url = await eventually("the order is ready", 10_000, async () => {
        const next = await readOrder(login, order.url);
        return next.needs === "request" && next.url;
      });
      if (state === "finalized") await finalizeOrder(login, url, host, order.keyPem);
    };
    const states = ["finalized", "ready", "created", "published", "validating"];
    for (const state of states) await begin(state);
    const hosts = states.map((state) => `${state}.example.com`);
    await leader.route(...hosts);
    leader.replace();
    for (const host of hosts) await leader.issued(host);
    expect([pebble.count("accounts"), pebble.count("orders"), pebble.count("certificates")]).to.deep.equal([1, 5, 5]);
  });

  it("spends one validation on a wrong address, and notices the repair", async () => {
    await site.point(HOST, ADDRESSES.stranger);
    await leader.route(HOST);
    for (const attempts of [1, 2]) leader.skipTo((await leader.failed(HOST, attempts)).retryAt);
    const { retryAt, code } = await leader.failed(HOST, 3);
    expect([code, pebble.count("validations")]).to.deep.equal(["name_points_elsewhere", 1]);
    await site.point(HOST, ADDRESSES.node);
    leader.skipTo(retryAt);
    await leader.issued(HOST);
    expect(pebble.count("orders")).to.equal(2);
  });

  it("succeeds after a repair that the leader can't see", async () => {
    await site.point(HOST, ADDRESSES.closed, []);
    await leader.route(HOST);
    leader.skipTo((await leader.failed(HOST)).retryAt);
    const { code, rejections } = await leader.failed(HOST, 2);
    expect(code).to.equal("port_80_closed");
    await site.point(HOST, ADDRESSES.node, []);
    leader.skipTo(rejections!.waitUntil);
    await leader.issued(HOST);
  });

  it("keeps the certificate while the authority is down, and replaces an account that it has lost", async () => {
    await leader.route(HOST);
    const first = await leader.issued(HOST);
    await pebble.stop();
    leader.skipTo(renewalTime(first));
    expect((await leader.failed(HOST)).code).to.equal("authority_down");
    expect(await leader.issued(HOST)).to.deep.equal(first);
    await pebble.start();
    for (const attempts of [1, 2]) leader.skipTo((await leader.failed(HOST, attempts)).retryAt);
    expect((await leader.issued(HOST, first)).keyPem).not.to.equal(first.keyPem);
    expect(leader.state.get("certificate", HOST)!.failure).to.equal(undefined);
  });

  it("binds its account to an external one, and follows a rotation of that secret", async () => {
    await site.stop();
    const [first, second] = ["a", "b"].map((letter) => Buffer.alloc(32, `${letter}\xff`).toString("base64url"));
    site = await startSite({ externalAccounts: { first: first!, second: second! } });
    ({ leader, pebble } = site);
    await leader.route(HOST);
    expect((await leader.failed(HOST)).code).to.equal("account_refused");
    await leader.setSecret("eab", `EAB_KID=first\nEAB_HMAC_KEY=${second}`);
    await leader.configure({ ...pebble.acme, eabSecret: "eab" });
    await leader.until(HOST, (stored) => stored?.failure === undefined);
    const { code, message } = await leader.failed(HOST);
    expect(code, message).to.equal("account_refused");
    await leader.setSecret("eab", `EAB_KID=first\nEAB_HMAC_KEY=${first}`);
    await leader.issued(HOST);
    await leader.configure({ ...pebble.acme, eabSecret: "eab", email: "new@example.com" });
    await leader.route(HOST, "a.example.com");
    await leader.issued("a.example.com");
    expect(pebble.count("accounts")).to.equal(1);
    await leader.setSecret("eab", `EAB_KID=second\nEAB_HMAC_KEY=${second}`);
    await leader.route(HOST, "b.example.com");
    await leader.issued("b.example.com");
    expect([pebble.count("accounts"), pebble.count("orders")]).to.deep.equal([2, 3]);
  });

  it("is repeated for another directory, but not for another email or a route that comes back", async () => {
    await leader.route(HOST);
    const first = await leader.issued(HOST);
    await leader.route();
    await leader.until(HOST, (stored) => stored?.unusedSince);
    await leader.configure({ ...pebble.acme, email: "new@example.com" });
    await leader.route(HOST, "other.example.com");
    await leader.issued("other.example.com");
    expect(leader.state.cluster()!.issuers!.account!.email).to.equal("new@example.com");
    expect([pebble.count("accounts"), pebble.count("orders")]).to.deep.equal([1, 2]);

    await leader.route(HOST);
    const other = await startPebble({ address: ADDRESSES.node, httpPort: site.port, longestDelaySeconds: 1 });
    try {
      await leader.configure(other.acme);
      expect((await leader.issued(HOST, first)).directory).to.equal(other.acme.directory);
    } finally {
      await other.remove();
    }
    leader.skipTo(leader.clock.now() + KEEP_UNUSED_MS);
    await leader.until("other.example.com", (stored) => stored === undefined);
    expect(leader.state.count("certificate")).to.equal(1);
  });
});
