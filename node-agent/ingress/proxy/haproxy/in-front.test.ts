import assert from "node:assert/strict";
import { once } from "node:events";
import { text } from "node:stream/consumers";
import { certificate, Site, service } from "./testing/site.ts";

describe("HAProxy behind CDNs and load balancers", () => {
  let site: Site;
  const CDN = ["--interface", "127.0.9.1"];
  const trusted = ["127.0.9.0/24", "198.51.100.0/24", "2001:db8:cd::/48"];
  const says = (header, ...values) => values.flatMap((value) => ["-H", `X-Forwarded-${header}: ${value}`]);
  const clientOf = async (...flags) => (await site.echo("https://a.test", ...flags)).headers["x-forwarded-for"];
  const READY = "http://any.test/.tswarm/ready";

  before(async () => {
    site = new Site();
    const routes = [
      {},
      { path: "/office", allowFrom: ["203.0.113.0/28", "2001:db8:1::/48"] },
      { host: "simple.test", certificateId: "a.test" },
      { host: "plain.test", scheme: "http", sticky: "cookie" },
      { host: "plain.test", scheme: "http", path: "/office", allowFrom: ["203.0.113.0/28", "2001:db8:1::/48"] },
    ];
    await site.open({ web: service([2], ...routes) }, { "a.test": await certificate("a.test") });
  });
  after(() => site.remove());

  it("tells load balancers whether the node stays, with any host or none, and keeps serving", async () => {
    const statuses = async () => [
      await site.reach(READY),
      await site.reach("http://plain.test/.tswarm/ready"),
      await site.reach(READY, "--http1.0", "-H", "Host:", "-I"),
      await site.reach("https://a.test"),
    ];
    assert.deepEqual(await statuses(), [200, 200, 200, 2]);
    const pid = site.proxy.pid();
    await site.configure({ isLeaving: true });
    assert.deepEqual(await statuses(), [503, 503, 503, 2]);
    await site.configure({});
    assert.deepEqual([await site.reach(READY), site.proxy.pid()], [200, pid]);
  });

  describe("with trusted proxies", () => {
    before(() => site.configure({ trusted }));

    it("takes the last address that is no trusted proxy as the client", async () => {
      const table = {
        "203.0.113.5": "203.0.113.5",
        "10.0.0.1, 203.0.113.5": "203.0.113.5",
        "10.0.0.1, 203.0.113.5, 2001:db8:cd::1,198.51.100.7": "203.0.113.5",
        "198.51.100.7": "198.51.100.7",
        "203.0.113.5:4711": "203.0.113.5",
        "::FFFF:203.0.113.5": "203.0.113.5",
        "[2001:db8:1::5]:4711": "2001:db8:1::5",
        "2001:db8:1::5": "2001:db8:1::5",
        '10.0.0.1]", 203.0.113.5': "203.0.113.5",
        '", 203.0.113.5': "203.0.113.5",
        '10.0.0.1", 203.0.113.5': "203.0.113.5",
        '10.0.0.1:80", 203.0.113.5': "203.0.113.5",
        "0:0:0:0:0:ffff:203.0.113.5": "203.0.113.5",
        "[::ffff:203.0.113.5]:4711, ::ffff:198.51.100.7": "203.0.113.5",
        "10.0.0.1, 198.51.100.5, 198.51.100.4, 198.51.100.3, 198.51.100.2, 198.51.100.1": "198.51.100.5",
        "10.0.0.1, unknown": "127.0.9.1",
        "10.0.0.1,,198.51.100.7": "198.51.100.7",
      };
      const found = {};
      for (const list of Object.keys(table)) found[list] = await clientOf(...CDN, ...says("For", list));
      assert.deepEqual(found, table);
      assert.equal(await clientOf(...CDN, ...says("For", "10.0.0.1", "203.0.113.5")), "203.0.113.5");
      assert.equal(await clientOf(...CDN, ...says("For", '10.0.0.1", 203.0.113.5', "198.51.100.7")), "203.0.113.5");
      assert.equal(await clientOf(...CDN), "127.0.9.1");
    });

    it("judges each request on a connection by its own client", async () => {
      const request = (client) => [
        ...CDN,
        ...says("For", client),
        "-sk",
        "-w",
        "%{http_code} %{num_connects},",
        "-o/dev/null",
        "--connect-to",
        "::127.0.0.1:",
        "https://a.test/office",
      ];
      const clients = ["203.0.113.5", "203.0.113.99", "2001:db8:1::5", "203.0.113.5, 192.0.2.1"];
      const output = await site.run(["curl", ...clients.flatMap((client) => ["--next", ...request(client)]).slice(1)]);
      assert.equal(output, "200 1,403 0,200 0,403 0,");
    });

    it("believes no other source", async () => {
      const claims = [...says("For", "203.0.113.5"), ...says("Proto", "https"), "-H", "CF-Connecting-IP: 203.0.113.5"];
      assert.equal(await site.reach("https://a.test/office", ...claims), 403);
      assert.equal(await site.reach("http://a.test", ...claims), 308);
      const { headers } = await site.echo("https://a.test", ...claims, "-H", "True-Client_IP: 203.0.113.5");
      assert.doesNotMatch(JSON.stringify(headers), /203\.0/);
      for (const name of ["CloudFront-Viewer-Address", "X-Original-Forwarded-For", "X_Forwarded_For", "X-Real-IP"])
        assert.doesNotMatch((await site.curl("https://simple.test", "-H", `${name}: 203.0.113.5`)).body, /203\.0/);
      assert.equal((await site.echo("https://a.test", ...CDN, ...claims)).headers["cf-connecting-ip"], "203.0.113.5");
    });

    it("redirects by the client's scheme, so a CDN that ends TLS causes no loop", async () => {
      for (const host of ["a.test", "simple.test"]) {
        const { headers } = await site.echo(`http://${host}`, ...CDN, ...says("Proto", "HTTPS"));
        assert.equal(headers["x-forwarded-proto"], "https");
        assert.equal(await site.reach(`http://${host}`, ...CDN, ...says("Proto", "wss")), 2);
        assert.equal(await site.reach(`https://${host}`, ...CDN, ...says("Proto", "ws")), 308);
        assert.equal(await site.reach(`http://${host}`, ...CDN), 308);
        assert.equal(await site.reach(`http://${host}`, ...CDN, ...says("Proto", "gopher")), 308);
        assert.equal(await site.reach(`https://${host}`, ...CDN, ...says("Proto", "http")), 308);
      }
      assert.match((await site.curl("http://plain.test", ...CDN, ...says("Proto", "https"))).head, /Lax; Secure/);
      assert.doesNotMatch((await site.curl("http://plain.test", ...CDN)).head, /Secure/);
    });

    it("changes the list without a new process, also for open connections", async () => {
      const pid = site.proxy.pid();
      await site.configure({ trusted: ["::1/128"] });
      assert.equal(await clientOf(...CDN, ...says("For", "203.0.113.5")), "127.0.9.1");
      assert.equal(await clientOf("--connect-to", "::[::1]:", ...says("For", "203.0.113.5")), "203.0.113.5");
      assert.equal(site.proxy.pid(), pid);
    });
  });

  for (const passesThrough of [false, true])
    describe(`with the PROXY protocol${passesThrough ? " and a route that passes TLS through" : ""}`, () => {
      const sendFrom = async (client, request) => {
        const socket = site.connect(80);
        await once(socket, "connect");
        const ends = client.includes(":") ? `TCP6 ${client} ::1` : `TCP4 ${client} 127.0.0.1`;
        socket.write(`PROXY ${ends} 4711 80\r\n${request}\r\nConnection: close\r\n\r\n`);
        return text(socket);
      };
      before(async () => {
        await site.update({ mail: passesThrough ? service([3], { host: "mail.test", scheme: "tls" }) : undefined });
        await site.configure({ trusted: [...trusted, "127.0.0.1/32"], proxyProtocol: true });
      });

      it("takes the client from it, and believes that client only if it is trusted too", async () => {
        const request = "GET / HTTP/1.1\r\nHost: plain.test\r\nX-Forwarded-For: 10.0.0.1";
        assert.match(await sendFrom("203.0.113.5", request), /"x-forwarded-for":"203\.0\.113\.5"/);
        assert.match(await sendFrom("198.51.100.7", request), /"x-forwarded-for":"10\.0\.0\.1"/);
        assert.equal(await clientOf(...CDN, "--haproxy-protocol"), "127.0.9.1");
      });

      it("takes an IPv4 address that is written as IPv6 for what it is", async () => {
        const request = "GET /office HTTP/1.1\r\nHost: plain.test";
        assert.match(await sendFrom("::ffff:203.0.113.5", request), /"x-forwarded-for":"203\.0\.113\.5"/);
        assert.match(await sendFrom("::ffff:203.0.113.99", request), /does not include 203\.0\.113\.99/);
        assert.match(await sendFrom("2001:db8:1::5", request), /"x-forwarded-for":"2001:db8:1::5"/);
      });

      it("demands it of trusted sources, and refuses it from others", async () => {
        const OTHER = ["--interface", "127.0.8.1"];
        for (const url of ["http://plain.test", "https://a.test"]) {
          assert.equal(await site.reach(url, ...CDN), 0);
          assert.equal(await site.reach(url, ...OTHER), 2);
          assert.ok([0, 400].includes(await site.reach(url, ...OTHER, "--haproxy-protocol")));
        }
      });
    });
});
