import assert from "node:assert/strict";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { connect } from "node:http2";
import { createServer } from "node:net";
import { text } from "node:stream/consumers";
import { Client, credentials } from "@grpc/grpc-js";
import { splitCertificates } from "#base/node/pki.ts";
import { certificate, type Echo, GRPC_PORT, Site, service, until } from "./testing/site.ts";

describe("requests through HAProxy", () => {
  let site: Site;
  let caPem: string;
  const allowFrom = ["127.0.1.64/27", "::1/128"];
  const IPV6 = ["--connect-to", "::[::1]:"];
  const echo = async (url: string, ...flags: string[]): Promise<Echo> =>
    JSON.parse((await site.curl(url, ...flags)).body);
  const expectAll = async (prefix: string, table: Record<string, number>): Promise<void> => {
    const found: Record<string, number> = {};
    for (const rest of Object.keys(table)) found[rest] = await site.reach(prefix + rest);
    assert.deepEqual(found, table);
  };

  before(async () => {
    site = new Site();
    const own = await certificate("own", "grpc.test");
    caPem = splitCertificates(own.pem)[0]!;
    const at = (host: string) => ({ host, certificateId: "own" });
    await site.open(
      {
        root: service([2], at("a.test"), at("simple.test"), at("g.test"), { host: "plain.test", scheme: "http" }),
        api: service([3], { path: "/api" }, at("*.w.test"), { host: "g.test", path: "/admin/public" }),
        deep: service([4], { path: "/api/v2" }, { path: "/@a+b=~" }, { ...at("x.w.test"), path: "/only" }),
        admin: service(
          [5],
          { host: "g.test", path: "/admin", allowFrom },
          { host: "g.test", path: "/C++", allowFrom },
          { ...at("closed.test"), allowFrom },
        ),
        empty: service([], at("empty.test")),
        six: service(["::1"], at("six.test")),
      },
      { own: { ...own, challenges: [{ token: "t-1", keyAuthorization: "t-1.key" }] } },
    );
  });
  after(() => site.remove());

  it("chooses the host, and then the longest prefix of whole segments", async () => {
    await expectAll("https://a.test", {
      "/": 2,
      "/api": 3,
      "/api?x": 3,
      "/apix": 2,
      "/api/v2/x": 4,
      "/api/v22": 3,
      "/@a+b=~": 4,
    });
    await expectAll("https://", { "y.w.test": 3, "x.w.test/only": 4, "x.w.test": 404, "six.test": 1, "other.test": 0 });
    await expectAll("http://", { "plain.test": 2, "w.test": 404, "a.b.w.test": 404 });
    assert.deepEqual(site.warnings, []);
  });

  it("reads Host in all its spellings, and no more than that", async () => {
    assert.equal(await site.reach("http://a.test", "-H", "Host: PLAIN.test.:8080"), 2);
    // HAProxy 3.0 refuses some of them itself.
    for (const host of ["plain.test/x", "g.test,plain.test", "plain.test:1@g.test"])
      assert.ok([400, 404].includes(await site.reach("http://a.test", "-H", `Host: ${host}`)), host);
    const client = site.connect(80);
    client.write("GET / HTTP/1.1\r\nHost: g.test\r\nHost: plain.test\r\nConnection: close\r\n\r\n");
    assert.match(await text(client), /^HTTP\/1.1 400/);
  });

  it("explains its own answers", async () => {
    assert.match((await site.curl("http://other.test")).body, /^404: no route/);
    assert.match((await site.curl("https://closed.test")).body, /^403: .*127\.0\.0\.1/);
    assert.match((await site.curl("https://empty.test")).body, /^503: no task/);
  });

  it("redirects HTTP, except for its challenges", async () => {
    assert.match(
      (await site.curl("http://a.test/x?y=%20", "-H", "Host: a.test:80")).head,
      /308.*location: https:\/\/a.test\/x\?y=%20/s,
    );
    assert.equal((await site.curl("http://closed.test/.well-known/acme-challenge/t-1")).body, "t-1.key");
    assert.equal(await site.reach("http://plain.test/.well-known/acme-challenge/other"), 2);
  });

  it("replaces what clients say about themselves", async () => {
    const names = [
      "X-Forwarded-For",
      "X-Forwarded-Proto",
      "X-Forwarded-Host",
      "X_Forwarded_For",
      "Forwarded",
      "X-Real-IP",
    ];
    const flags = names.flatMap((name) => ["-H", `${name}: forged`]);
    for (const url of ["https://a.test", "https://simple.test", "http://plain.test"]) {
      const { headers } = await echo(url, ...flags);
      assert.doesNotMatch(JSON.stringify(headers), /forged/);
      assert.equal(`${headers["x-forwarded-proto"]}://${headers["x-forwarded-host"]}`, url);
      assert.equal(headers["x-forwarded-for"], "127.0.0.1");
    }
    assert.equal((await echo("https://a.test", ...IPV6)).headers["x-forwarded-for"], "::1");
  });

  it("admits only allowed sources", async () => {
    for (const [last, expected] of Object.entries({ 63: 403, 64: 5, 95: 5, 96: 403 }))
      assert.equal(await site.reach("https://g.test/admin/x", "--interface", `127.0.1.${last}`), expected, last);
    assert.equal(await site.reach("https://closed.test", ...IPV6), 5);
    await site.update({ four: service([6], { host: "closed.test", path: "/4", allowFrom: ["0.0.0.0/0"] }) });
    assert.equal(await site.reach("https://closed.test/4"), 6);
    assert.equal(await site.reach("https://closed.test/4", ...IPV6), 403);
  });

  it("refuses other spellings of a restricted path", async () => {
    const disguised = [
      "//admin",
      "/%61dmin",
      "/ADMIN/x",
      "/admin%2fx",
      "/admin;x",
      "/;x%2Fy/admin",
      "/\\admin",
      "/%61dmin/public",
      "/c+%2b",
      `//admin/${"x".repeat(12_000)}`,
    ];
    const ambiguous = [
      "/x/../admin",
      "/./admin",
      "/x/%2e%2E/admin",
      "/admin/public/..",
      "/x/..;/admin",
      "/x%5c..%5cadmin",
      "/admin%00",
      "/%u0061dmin",
    ];
    await expectAll("https://g.test", Object.fromEntries(disguised.map((path) => [path, 403])));
    await expectAll("https://g.test", Object.fromEntries(ambiguous.map((path) => [path, 400])));
    await expectAll("https://g.test", {
      "/admin/public/x": 3,
      "/administrator": 2,
      "/.well-known/a..b": 2,
      "/xadmin": 2,
    });
    for (const target of ["admin", "/admin#", "https://g.test/admin"])
      assert.ok((await site.reach("https://g.test", "--http1.1", "--request-target", target)) >= 400, target);
    assert.equal((await echo("https://g.test/a%2Fb//c;d?../%")).url, "/a%2Fb//c;d?../%");
  });

  it("keeps a client with its task, on any node, until the task is removed", async () => {
    const route = { path: "/sticky", sticky: "cookie" };
    const url = "https://a.test/sticky";
    await site.update({ sticky: service([6, 7, 8], route) });
    const { task, head } = await site.curl(url);
    const [, cookie] = /set-cookie: (tswarm_task=[0-9a-f]{16}); Path=\/sticky; HttpOnly; SameSite=Lax; Secure/.exec(
      head,
    )!;
    const flags = ["-b", `a=b; ${cookie}; tswarm_task=0123456789abcdef`];
    const other = new Site();
    try {
      await other.open({ sticky: service([8, 7, 6], route) }, { "a.test": await certificate("a.test") });
      for (const node of [site, site, other, other]) {
        const answer = await node.curl(url, ...flags);
        assert.equal(answer.task, task);
        assert.doesNotMatch(answer.head, /set-cookie/);
      }
    } finally {
      await other.remove();
    }
    await site.update({ sticky: service([9], route) });
    assert.match((await site.curl(url, ...flags)).head, /task: 9.*set-cookie/s);
    assert.doesNotMatch((await site.curl("https://g.test")).head, /set-cookie/);
  });

  it("tries another task if a connection fails or hangs", async () => {
    // Packets to this address come back and are dropped. The second one has no route.
    site.netns.ip("route", "add", "192.0.2.1", "dev", "lo", "src", "127.0.0.1");
    await site.update({ lost: service(["192.0.2.1", "192.0.2.2", 6], { path: "/lost" }) });
    assert.equal(await site.reach("https://a.test/lost", "-d", "x"), 6);
    assert.equal(await site.reach("https://a.test/lost", "-d", "x"), 6);
  });

  it("streams answers and uploads", async () => {
    const socket = await site.connectTls("a.test", "h2");
    const session = connect("https://a.test", { createConnection: () => socket });
    const stream = session.request({ ":path": "/hold" });
    await until(() => site.held.length === 1);
    site.held[0]!.write("first");
    assert.equal(String(await once(stream, "data")), "first");
    session.destroy();
    await until(() => site.held[0]!.closed);
    const file = `${site.parent}/upload`;
    writeFileSync(file, Buffer.alloc(20e6));
    assert.equal((await echo("https://a.test/x", "--http1.1", "-T", file)).bytes, 20e6);
    assert.equal(
      JSON.parse(await site.run(["nghttp", "-H:authority: a.test", "-d", file, "https://127.0.0.1/"])).bytes,
      20e6,
    );
  });

  it("carries gRPC streams, and leaves a removed task after them", async () => {
    const route = { host: "grpc.test", port: GRPC_PORT, certificateId: "own" };
    await site.update({ grpc: service([10], route) });
    const relay = createServer((client) =>
      client
        .on("error", () => client.destroy())
        .pipe(site.connect(443))
        .pipe(client),
    ).listen(`${site.parent}/relay`);
    const client = new Client(`unix:${site.parent}/relay`, credentials.createSsl(Buffer.from(caPem)), {
      "grpc.ssl_target_name_override": "grpc.test",
      "grpc.default_authority": "grpc.test:443",
    });
    const call = client.makeBidiStreamRequest("/echo.Echo/Say", (word: string) => Buffer.from(word), String);
    for (const word of ["before", "after"]) {
      call.write(word);
      assert.deepEqual(await once(call, "data"), [word]);
      await site.update({ grpc: service([11], route) });
    }
    assert.ok(site.isConnected(10));
    assert.equal((await once(call.end(), "status"))[0].code, 0);
    await until(() => !site.isConnected(10));
    client.close();
    relay.close();
    assert.equal(await site.reach("https://a.test", "-H", "content-type: application/grpc-web"), 2);
  });
});
