import assert from "node:assert/strict";
import { once } from "node:events";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { WebSocket } from "ws";
import { splitCertificates } from "#base/node/pki.ts";
import { withNetns } from "#net/kernel/netns.ts";
import { stopProxy } from "./haproxy.ts";
import { findProcesses } from "./processes.ts";
import { certificate, GRPC_PORT, Site, service, until } from "./testing/site.ts";

describe("changes of HAProxy", () => {
  let site: Site;
  const URL = "https://a.test";
  const CHALLENGE = "http://a.test/.well-known/acme-challenge/t";
  const web = service([2], {});
  const many = (count: number) =>
    Object.fromEntries(
      Array.from({ length: count }, (_, i) => [`s${i}`, service([9], { host: `s${i}.test`, scheme: "http" })]),
    );
  const crash = async (): Promise<Error> => {
    process.kill(site.proxy.pid(), "SIGKILL");
    return site.proxy.ended;
  };

  beforeEach(async () => {
    site = new Site();
    const challenges = [{ token: "t", keyAuthorization: "t.k" }];
    await site.open({ web }, { "a.test": { ...(await certificate("a.test")), challenges } });
  });
  afterEach(() => site.remove());

  it("runs without privileges, and leaves nothing", async () => {
    const status = readFileSync(`/proc/${site.proxy.pid()}/status`, "utf8");
    assert.match(status, /Uid:(\t[1-9]\d*){4}\nGid:(\t[1-9]\d*){4}.*CapPrm:\t0+\n.*NoNewPrivs:\t1/s);
    site.proxy.close();
    await stopProxy(site.folder);
    assert.equal(await site.reach(URL), 0);
    assert.ok(!existsSync(site.folder));
  });

  it("reaches a task at its former port after the route has got another one", async () => {
    const [{ port }] = web.routes;
    const moved = service([2], { port: port + 7 });
    const detours = [{ taskId: "", port: port + 7, listensOn: port }];
    await site.update({ web: { ...moved, backends: [{ ...moved.backends[0], detours }] } });
    assert.equal(await site.reach(URL), 2);
  });

  it("lets a removed task finish its requests, then closes its connections and forgets it", async () => {
    await site.update({ web: service([3], {}) });
    const client = await site.connectTls("a.test");
    client.write("GET /hold HTTP/1.1\r\nHost: a.test\r\n\r\n");
    await until(() => site.held.length === 1);
    assert.equal(await site.reach(URL), 3);
    await site.update({ web });
    assert.equal(await site.reach(URL), 2);
    await until(async () => !/grpc .*127\.0\.0\.3/.test(await site.ask("show servers state")));
    site.held[0]!.end("done");
    assert.match(String(await once(client, "data")), /task: 3/);
    await until(() => !site.isConnected(3));
    await until(async () => !(await site.ask("show servers state")).includes("127.0.0.3"));
    client.write("GET / HTTP/1.1\r\nHost: a.test\r\n\r\n");
    assert.match(String(await once(client, "data")), /task: 2/);
    client.destroy();
    assert.deepEqual(site.warnings, []);
  });

  it("loses no request while tasks, routes and certificates change", async () => {
    const pid = site.proxy.pid();
    let isDone = false;
    const load = (...flags: string[]) =>
      site.run(["h2load", "-n3000", "-c4", ...flags, "--connect-to=127.0.0.1:443", `${URL}/x`]);
    const reports = Promise.all([load("--h1"), load("-m4")]).finally(() => (isDone = true));
    for (let i = 0; !isDone; i++) {
      const other = i % 3 === 0 ? undefined : service([20], { path: "/x", allowFrom: [`127.0.0.0/${8 + (i % 9)}`] });
      await site.update({ web: service([2 + (i % 7)], {}), other }, { "a.test": await certificate("a.test") });
    }
    for (const report of await reports) assert.match(report, /status codes: 3000 2xx/);
    assert.ok(site.connections < 3000, "connections to tasks are reused");
    assert.equal(site.proxy.pid(), pid);
  });

  it("loses no request while trusted proxies and passed TLS are switched on and off", async () => {
    let isDone = false;
    const load = async (...flags: string[]): Promise<void> => {
      const curl = ["curl", "-sk", "-o/dev/null", "-w%{http_code},", ...flags, "--connect-to", "::127.0.0.1:"];
      while (!isDone) assert.equal(await site.run([...curl, `${URL}/?[1-100]`]), "200,".repeat(100), flags.join(" "));
    };
    const change = async (): Promise<void> => {
      for (const isOn of [true, false]) {
        await site.configure({ trusted: isOn ? ["127.0.0.1/32"] : [] });
        await site.update({ mail: isOn ? service([3], { host: "mail.test", scheme: "tls" }) : undefined });
      }
    };
    const loads = ["--http1.1", "--http2"].flatMap((version) => [load(version), load(version, "-da=1")]);
    await Promise.all([...loads, change().finally(() => (isDone = true))]);
  });

  it("keeps connections when it needs a larger process, and applies later changes to them", async () => {
    const pid = site.proxy.pid();
    const [kept, upgraded] = [await site.connectTls("a.test"), await site.connectTls("a.test")];
    const request = async (): Promise<string> => {
      kept.write("GET / HTTP/1.1\r\nHost: a.test\r\n\r\n");
      return String(await once(kept, "data"));
    };
    const webSocket = new WebSocket("wss://a.test", { createConnection: () => upgraded });
    await once(webSocket, "open");
    await site.update({ web: service([3], {}) });
    assert.match(await request(), /task: 3/);
    await site.update(many(70));
    assert.notEqual(site.proxy.pid(), pid);
    await site.open({ ...many(70), web: service([4], {}) });
    await until(() => !site.isConnected(3));
    assert.match(await request(), /task: 4.*"x-forwarded-proto":"https".*"x-forwarded-for":"127.0.0.1"/s);
    assert.deepEqual(
      [await site.reach("http://s69.test"), await site.reach(CHALLENGE), await site.reach(URL)],
      [9, 200, 4],
    );
    webSocket.send("still here");
    assert.equal(String((await once(webSocket, "message"))[0]), "still here");
    webSocket.close();
    await until(() => findProcesses(site.folder).length === 1);
    await site.update({ web: undefined });
    assert.equal(await site.reach(URL), 0);
    assert.deepEqual(site.warnings, []);
  });

  it("reuses the pools of removed services, and counts for each service", async () => {
    const pid = site.proxy.pid();
    await site.reach(URL);
    await site.update({ web: undefined });
    for (let i = 1; i <= 71; i++) await site.update({ [i]: service([i], { scheme: "http" }), [i - 1]: undefined });
    assert.equal(await site.reach("http://a.test"), 71);
    await site.update({ 71: service([], { scheme: "http" }) });
    assert.equal(await site.reach("http://a.test"), 503);
    assert.equal(site.proxy.pid(), pid);
    const responses = { "1xx": 0, "2xx": 1, "3xx": 0, "4xx": 0, "5xx": 1 };
    assert.deepEqual(await site.proxy.counters(), [{ serviceId: "71", requests: 2, responses }]);
  });

  it("counts its own 502 as failing requests, also across processes, but not its own refusals", async () => {
    const failed = async () => (await site.proxy.failingRequests()).map(({ serviceId, failed }) => [serviceId, failed]);
    const request = async (): Promise<void> => {
      for (let i = 0; i < 10; i++)
        assert.deepEqual([await site.reach(URL), await site.reach("http://closed.test")], [502, 403]);
    };
    const closed = service([3], { host: "closed.test", scheme: "http", allowFrom: ["192.0.2.0/24"] });
    await site.update({ web: service([2], { port: GRPC_PORT }), closed });
    assert.deepEqual(await failed(), []);
    await request();
    assert.deepEqual(await failed(), [["web", 10]]);
    const pid = site.proxy.pid();
    await site.update(many(70));
    assert.notEqual(site.proxy.pid(), pid);
    await request();
    assert.deepEqual(await failed(), [["web", 20]]);
  });

  it("reports bad routes and certificates, and serves the others", async () => {
    const [first, second] = [await certificate("b.test"), await certificate("c.test")];
    const mismatch = {
      ...first,
      pem: first.pem.replace(splitCertificates(first.pem)[0]!, splitCertificates(second.pem)[0]!),
    };
    const routes = [
      { host: "x y" },
      { path: "/a\nb" },
      { path: "/c", allowFrom: ["all"] },
      { host: "b.test" },
      { host: "c.test" },
      { host: "d.test" },
    ];
    await site.update(
      { bad: service([3, "no address"], ...routes) },
      { "a.test": mismatch, "b.test": mismatch, "c.test": second, "d.test": { ...first, pem: "text" } },
    );
    assert.deepEqual(Object.keys(site.proxy.routeErrors()).sort(), [
      "a.test",
      "a.test/a\nb",
      "a.test/c",
      "b.test",
      "d.test",
      "x y",
    ]);
    assert.deepEqual(
      [await site.reach(URL), await site.reach(`${URL}/c`), await site.reach("https://c.test")],
      [2, 403, 3],
    );
    await site.update(
      { bad: service([3], { host: "b.test" }) },
      { "a.test": await certificate("a.test", "renewed"), "b.test": first },
    );
    assert.deepEqual(site.proxy.routeErrors(), {});
    assert.deepEqual(
      [await site.certificateName("a.test"), await site.certificateName("b.test")],
      ["renewed", "b.test"],
    );
  });

  it("is adopted with its certificates and challenges, and catches up", async () => {
    const pid = site.proxy.pid();
    await site.update(many(2));
    await site.open({ ...many(1), web: service([3], {}) });
    assert.equal(site.proxy.pid(), pid);
    for (const [url, expected] of [
      [URL, 3],
      [URL, 3],
      [CHALLENGE, 200],
      ["http://s0.test", 9],
      ["http://s1.test", 404],
    ] as const)
      assert.equal(await site.reach(url), expected, url);
    await site.update({}, { "a.test": await certificate("a.test", "renewed") });
    assert.deepEqual([await site.reach(CHALLENGE), await site.certificateName("a.test")], [308, "renewed"]);
  });

  for (const field of ["version", "namespace"])
    it(`replaces a process of another ${field}`, async () => {
      const [before] = findProcesses(site.folder);
      writeFileSync(`${site.folder}/processes.json`, JSON.stringify([{ ...before, [field]: 1 }]));
      await site.open({ web });
      await until(() => !existsSync(`/proc/${before!.pid}`));
      assert.equal(await site.reach(URL), 2);
    });

  it("reports its end, and starts again with the saved certificates that it can load", async () => {
    assert.match((await crash()).message, /exit code 137/);
    writeFileSync(`${site.folder}/0.pem`, "b.test\ndamaged");
    await site.open({ web });
    assert.equal(await site.reach(URL), 2);
  });

  it("says why it can't start", async () => {
    await crash();
    const other = withNetns(site.netns.path, () => createServer().listen(80));
    await assert.rejects(site.open({ web }), /failed to start.*Address already in use/).finally(() => other.close());
    assert.match(site.warnings.join(), /Address already in use/);
  });
});
