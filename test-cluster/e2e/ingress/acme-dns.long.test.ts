// DNS-01 with pebble, Knot and lexicon, and a leader in this process whose clock can be set forward.
import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { expect } from "chai";
import { Command } from "commander";
import { silentLogger } from "#base/log.ts";
import { HOSTS_FOR_WILDCARD } from "#control-plane/controllers/certificates/demand.ts";
import { findPlace } from "#control-plane/controllers/certificates/dns/lookup.ts";
import { createRecords } from "#control-plane/controllers/certificates/dns/records.ts";
import { renewalTime, WILDCARD_PATIENCE_MS } from "#control-plane/controllers/certificates/plan.ts";
import { routeCertificate } from "#control-plane/controllers/certificates/route-certificate.ts";
import { openStore } from "#control-plane/controllers/certificates/store.ts";
import { type Knot, startKnot } from "#control-plane/controllers/certificates/testing/knot.ts";
import { httpsRoute, type TestLeader } from "#control-plane/controllers/certificates/testing/leader.ts";
import type { Pebble } from "#control-plane/controllers/certificates/testing/pebble.ts";
import { ADDRESSES, type Site, startSite } from "#control-plane/controllers/certificates/testing/site.ts";
import { untilServed } from "#control-plane/controllers/certificates/until-served.ts";
import type { IssuedCertificate } from "#proto/gen/certificate.ts";
import { CertificateFailure } from "#proto/gen/certificate.ts";
import { ListRoutesResponse } from "#proto/gen/route_status.ts";
import { Node } from "#proto/gen/types.ts";
import { eventually } from "#test-cluster/e2e/fixture.ts";
import type { Cli } from "#tsctl/cli.ts";
import { routeRenew } from "#tsctl/route/renew.ts";

const DNS = "127.0.101.53";
const WILDCARD = "*.example.com";
const WRONG_KEY = Buffer.alloc(32, "wrong").toString("base64");
const ZONES = {
  // Only the last alias delegates a challenge. Pebble finds it only in the same zone, because Knot does not recurse.
  "example.com": "www CNAME example.com.\n*.apps CNAME example.org.\n_acme-challenge.shop CNAME shop.proofs",
  "sub.example.net": "",
  "example.org": `* A ${ADDRESSES.node}\n_acme-challenge.shop CNAME shop.sub.example.net.`,
};

const hostsOf = (domain: string, count: number): string[] => Array.from({ length: count }, (_, i) => `h${i}.${domain}`);
const namesOf = ({ chainPem }: IssuedCertificate): string => new X509Certificate(chainPem).subjectAltName!;

describe("a challenge in DNS", function () {
  this.timeout(240_000);
  let knot: Knot;
  let site: Site;
  let leader: TestLeader;
  let pebble: Pebble;
  beforeEach(async () => {
    knot = await startKnot({ address: DNS, zones: ZONES, foreign: ["example.org"] });
    site = await startSite({ resolver: DNS });
    ({ leader, pebble } = site);
  });
  afterEach(async () => {
    await site?.stop();
    await knot?.stop();
  });

  const useDns = async (dnsProvider: "ddns" | "exec", secret = knot.secretFor(dnsProvider)): Promise<void> => {
    await leader.setSecret("dns", secret);
    await leader.configure({ ...pebble.acme, dnsProvider, dnsSecret: "dns" });
  };
  const expectNoRecords = async (): Promise<void> => {
    for (const { id } of [...leader.state.all("certificate")])
      await leader.until(id, (stored) => !stored?.records.length);
    expect(await knot.records()).to.deep.equal([]);
  };
  const untilRecordExists = (): Promise<unknown> =>
    eventually("DNS has the record", 60_000, async () => (await knot.records()).length > 0);
  /** The leader asks a server that does not exist, so it keeps waiting for the record. */
  const withoutSight = (secret: string): string => secret.replace(`RESOLVERS=${DNS}`, "RESOLVERS=127.0.101.54");

  for (const [provider, routes] of [
    ["ddns", [WILDCARD]],
    ["exec", []],
  ] as const)
    it(`gives 80 hosts ${routes.length ? "and their wildcard " : ""}one order by ${provider}, and renews it`, async () => {
      const hosts = [...hostsOf("example.com", 80), ...routes];
      await useDns(provider);
      await leader.route(...hosts);
      const first = await leader.issued(WILDCARD);
      expect(namesOf(first)).to.equal(`DNS:${WILDCARD}`);
      for (const host of hosts) expect(await leader.issued(host)).to.deep.equal(first);
      await leader.route(...hosts, "late.example.com");
      expect(await leader.issued("late.example.com")).to.deep.equal(first);
      await expectNoRecords();
      expect(pebble.count("orders")).to.equal(1);

      leader.skipTo(renewalTime(first));
      const second = await leader.issued(WILDCARD, first);
      for (const host of hosts) expect(await leader.issued(host, first)).to.deep.equal(second);
      await expectNoRecords();
      expect(pebble.count("orders")).to.equal(2);
    });

  it("renews a shared key for all its hosts on request, and drops it where no route is left", async () => {
    const hosts = [...hostsOf("example.com", 2), WILDCARD];
    await useDns("exec");
    await leader.route(...hosts, "gone.example.com");
    const first = await leader.issued("gone.example.com");
    await leader.route(...hosts, "other.localhost");
    await leader.until("gone.example.com", (stored) => stored?.unusedSince);
    await leader.issued("other.localhost");
    expect(await leader.renew(hosts[0]!)).to.have.members(hosts);
    const second = await leader.issued(WILDCARD, first);
    for (const host of hosts) expect(await leader.issued(host, first)).to.deep.equal(second);
    expect(JSON.stringify([...leader.state.all("certificate")])).not.to.contain(JSON.stringify(first.keyPem));
    expect(pebble.count("orders")).to.equal(2);
  });

  it("follows a delegation, and proves a domain and its wildcard at once", async () => {
    const hosts = [
      "*.shop.example.com",
      "sub.example.net",
      "*.sub.example.net",
      "*.apps.example.com",
      "a.www.example.com",
    ];
    const place = { name: "shop.sub.example.net", zone: "sub.example.net", servers: [DNS] };
    expect(await findPlace("*.shop.example.org", [DNS])).to.deep.equal(place);
    await useDns("ddns");
    await leader.route(...hosts);
    for (const host of hosts) {
      const stored = await leader.until(host, (one) => (one?.issued || one?.failure) && one);
      expect(stored.failure?.message, host).to.equal(undefined);
      expect(namesOf(stored.issued!)).to.equal(`DNS:${host}`);
    }
    await expectNoRecords();
  });

  for (const provider of ["ddns", "exec"] as const)
    it(`reports a wrong key of ${provider} for all hosts without showing it, and follows a rotation`, async () => {
      const hosts = hostsOf("example.com", HOSTS_FOR_WILDCARD);
      await useDns(provider, knot.secretFor(provider, WRONG_KEY));
      await leader.route(...hosts);
      await leader.failed(WILDCARD);
      const { code, message } = routeCertificate(leader.state, httpsRoute(hosts[0]!))!.failure!;
      expect(code, message).to.equal("dns_provider_failed");
      expect(message)
        .to.match(/exit code \d+ for _acme-challenge.example.com: \S/)
        .and.not.contain(WRONG_KEY.slice(0, 8));
      await leader.setSecret("dns", knot.secretFor(provider));
      for (const host of hosts) await leader.issued(host);
      leader.skipTo(leader.clock.now() + 3_600_000);
      await expectNoRecords();
      expect([pebble.count("orders"), pebble.count("validations")]).to.deep.equal([1, 1]);
    });

  it("spends no validation on a record that does not arrive", async () => {
    await useDns("exec", `EXEC_PATH=/bin/true\nTSWARM_DNS_RESOLVERS=${DNS}\nTSWARM_DNS_WAIT=1`);
    await leader.route(WILDCARD);
    expect((await leader.failed(WILDCARD)).message).to.contain(
      `${DNS} lacks the TXT record _acme-challenge.example.com`,
    );
    await leader.setSecret("dns", `EXEC_PATH=/nonexistent\nTSWARM_DNS_RESOLVERS=${DNS}`);
    await leader.until(WILDCARD, (stored) => stored?.failure?.message.includes("/nonexistent is not installed"));
    expect(pebble.count("validations")).to.equal(0);
  });

  it("leaves no record after a rejection", async () => {
    await site.stop();
    // This authority asks its own DNS server, which never gets the record.
    site = await startSite();
    ({ leader, pebble } = site);
    await useDns("exec");
    await leader.route(WILDCARD);
    expect((await leader.failed(WILDCARD)).code).to.equal("dns_record_missing");
    await expectNoRecords();
    expect([pebble.count("validations"), knot.calls().length]).to.deep.equal([1, 2]);
  });

  it("reports a refusal after which lexicon exits with 0, and forgets the record that never came", async () => {
    const api = createServer(({ url }, answer) =>
      url!.includes("SHOW_DOMAINS")
        ? answer.setHeader("content-type", "text/plain").end("list[]=example.com")
        : answer.setHeader("content-type", "application/json").end('{"records": [], "success": "no"}'),
    ).unref();
    await once(api.listen(0, "127.0.0.1"), "listening");
    const endpoint = `http://127.0.0.1:${(api.address() as AddressInfo).port}`;
    const lines = [`ENDPOINT=${endpoint}`, "AUTH_USERNAME=user", "AUTH_PASSWORD=word"].map(
      (line) => `LEXICON_DIRECTADMIN_${line}`,
    );
    await leader.setSecret("dns", [...lines, `TSWARM_DNS_RESOLVERS=${DNS}`, "TSWARM_DNS_WAIT=1"].join("\n"));
    await leader.configure({ ...pebble.acme, dnsProvider: "directadmin", dnsSecret: "dns" });
    await leader.route(WILDCARD);
    expect((await leader.failed(WILDCARD)).message).to.contain("lexicon reports a refusal");
    await expectNoRecords();
    api.close();
  });

  it("is gone when the servers say so, whatever the program says, and gets more time after each rejection", async () => {
    const { signal } = new AbortController();
    const job = { host: WILDCARD, store: openStore(leader, signal), signal };
    const pauses: number[] = [];
    const after = (ms: number, callback: () => void): (() => void) => {
      pauses.push(ms);
      return leader.clock.after(0, callback);
    };
    const warnings: string[] = [];
    const warn = (message: string): void => void warnings.push(message);
    const records = createRecords({ ...leader.clock, after }, { ...silentLogger, warn });
    const publish = (): Promise<void> =>
      records.publish(job, { ...pebble.acme, dnsProvider: "exec", dnsSecret: "dns" }, "v");
    const leftBy = async (secret: string): Promise<number> => {
      await leader.setSecret("dns", secret);
      leader.skipTo(leader.clock.now() + 3_600_000);
      await records.remove(job);
      return job.store.get(WILDCARD)!.records.length;
    };
    const only = (program: string): string => `EXEC_PATH=${program}\nTSWARM_DNS_RESOLVERS=${DNS}`;
    leader.stop();
    await leader.setSecret("dns", only("/bin/false"));
    await publish().catch(() => {});
    const left = [await leftBy(withoutSight(only("/bin/false"))), await leftBy(only("/bin/false"))];
    expect(warnings.at(-1)).to.contain("the zone's servers lack it");
    await leader.setSecret("dns", knot.secretFor("exec"));
    for (const count of [0, 1, 9]) {
      await job.store.update(WILDCARD, { failure: CertificateFailure.fromPartial({ rejections: { count } }) });
      await publish();
      // This provider refuses to create the record again.
      await leader.setSecret("dns", only("/bin/false"));
    }
    left.push(await leftBy(only("/bin/true")), await leftBy(knot.secretFor("exec")));
    expect({ left, pauses }).to.deep.equal({ left: [1, 0, 1, 0], pauses: [5_000, 15_000, 120_000] });
  });

  it("takes turns with HTTP-01 after rejections", async () => {
    await site.stop();
    site = await startSite();
    ({ leader, pebble } = site);
    const [open, closed] = ["open.example.com", "closed.example.com"];
    await site.point(closed, ADDRESSES.closed, [ADDRESSES.node]);
    await useDns("exec");
    await leader.route(open, closed);
    for (const host of [open, closed]) expect((await leader.failed(host)).code).to.equal("dns_record_missing");
    leader.skipTo(leader.clock.now() + 60_000);
    const stored = await leader.until(open, (one) => (one?.issued || one?.failure?.attempts === 2) && one);
    expect(stored.failure?.message).to.equal(undefined);
    const second = await leader.failed(closed, 2);
    expect(second.message).to.match(/TXT.*HTTP-01 has failed too/);
    leader.skipTo(second.retryAt);
    expect((await leader.failed(closed, 3)).message)
      .to.contain("TXT")
      .and.not.contain("HTTP-01");
  });

  it("makes `route renew` fail, although the local CA stands in with a new key", async () => {
    const route = httpsRoute("*.wiki.internal");
    await useDns("exec", `EXEC_PATH=/bin/false\nTSWARM_DNS_RESOLVERS=${DNS}`);
    await leader.route(route);
    const first = await leader.issued(route.host);
    const { state, clock } = leader;
    const control = {
      renewCertificates: async () => ({ hosts: await leader.renew(route.host), serviceIds: [], secrets: [] }),
      listNodes: async () => ({ nodes: [{ node: Node.fromPartial({ description: { hostname: "away" } }) }] }),
      async listRoutes() {
        await untilServed(state, [route], site, clock, new AbortController().signal, new Set([route.host]));
        return ListRoutesResponse.fromPartial({ routes: [{ route, certificate: routeCertificate(state, route) }] });
      },
    };
    const noun = new Command();
    const printed: string[] = [];
    const out = { write: (text: string) => printed.push(text) };
    routeRenew(noun, { ...clock, control: async () => control, out, err: out } as unknown as Cli);
    const outcome = await noun.parseAsync(["renew", "--all"], { from: "user" }).then(() => "success", String);
    expect(outcome).to.contain("/bin/false has ended");
    expect(printed.join("")).to.contain("until they return: away");
    expect(state.get("certificate", route.host)!.issued!.keyPem).not.to.equal(first.keyPem);
  });

  it("is continued by the next leader, and removed by it if the route has gone", async () => {
    await useDns("exec", `${withoutSight(knot.secretFor("exec"))}TSWARM_DNS_WAIT=3600`);
    await leader.route(WILDCARD);
    await untilRecordExists();
    leader.stop();
    await leader.route();
    leader.replace();
    await expectNoRecords();

    await leader.route(WILDCARD);
    await untilRecordExists();
    leader.stop();
    await leader.setSecret("dns", knot.secretFor("exec"));
    leader.replace();
    await leader.issued(WILDCARD);
    await expectNoRecords();
    expect(pebble.count("orders")).to.equal(1);
    expect(knot.calls().join())
      .to.match(/^present _acme-challenge.example.com. \S+,cleanup /)
      .and.not.contain(knot.key);
  });

  it("is removed when the authority stays down", async () => {
    await useDns("exec", `${withoutSight(knot.secretFor("exec"))}TSWARM_DNS_WAIT=3600`);
    await leader.route(WILDCARD);
    await untilRecordExists();
    await pebble.stop();
    leader.replace();
    for (const attempts of [1, 2]) leader.skipTo((await leader.failed(WILDCARD, attempts)).retryAt);
    await expectNoRecords();
  });

  it("leaves the hosts of a domain that the provider lacks to HTTP-01", async () => {
    const hosts = hostsOf("example.org", HOSTS_FOR_WILDCARD);
    await useDns("exec");
    await leader.route(...hosts);
    const { since } = await leader.failed("*.example.org");
    expect(pebble.count("orders")).to.equal(1);
    leader.skipTo(since + WILDCARD_PATIENCE_MS);
    for (const host of hosts) expect(namesOf(await leader.issued(host))).to.equal(`DNS:${host}`);
    expect(routeCertificate(leader.state, httpsRoute(hosts[0]!))!.failure).to.equal(undefined);
  });
});
