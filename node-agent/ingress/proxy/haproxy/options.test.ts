import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { createSecureServer, createServer } from "node:http2";
import type { Server } from "node:net";
import { Duplex, Transform } from "node:stream";
import { connect } from "node:tls";
import { withNetns } from "#net/kernel/netns.ts";
import { readUsers } from "#specs/route/htpasswd.ts";
import { certificate, Site, service, until } from "./testing/site.ts";

describe("the options of routes in HAProxy", () => {
  let site: Site;
  let servers: Server[];
  const describeRequest = ({ httpVersion, socket, url }, response) =>
    response.end(JSON.stringify({ url, httpVersion, servername: socket.servername, task: socket.localAddress }));

  before(async () => {
    site = new Site();
    const { pem } = await certificate("of-the-task.test");
    servers = [
      createSecureServer({ key: pem, cert: pem, allowHTTP1: true }, describeRequest),
      createServer(describeRequest),
    ];
    withNetns(site.netns.path, () => servers.map((server, i) => server.listen(9443 + i)));
    await site.open({ web: service([2], {}) }, { "a.test": await certificate("a.test") });
  });
  after(async () => {
    await site.remove();
    for (const server of servers) server.close();
  });
  afterEach(() => site.update({ other: undefined }));
  const serve = (...routes) => site.update({ other: service([3], ...routes) });

  it("redirects with path and query, in one step and without a task", async () => {
    const redirect = { port: 0, redirect: "a.test" };
    const routes = [
      { host: "www.test", certificateId: "a.test" },
      { host: "*.old.test", scheme: "http" },
    ];
    await site.update({ other: service([], ...routes.map((route) => ({ ...route, ...redirect }))) });
    const locationOf = async (url) => {
      const { status, head } = await site.curl(url, "-X", "POST");
      return `${status} ${/^location: (.*)/m.exec(head)?.[1]}`;
    };
    assert.equal(await locationOf("https://www.test/a%20b/?c=%0d"), "308 https://a.test/a%20b/?c=%0d");
    assert.equal(await locationOf("http://WWW.test:80//evil.test"), "308 https://a.test//evil.test");
    assert.equal(await locationOf("http://x.old.test/?q"), "308 http://a.test/?q");
  });

  it("strips the route's path, and tells the task", async () => {
    await serve({ path: "/v1.0/a+b", stripPath: true });
    const table = { "": "/", "/": "/", "?q=/v1.0": "/?q=/v1.0", "/x/%2F|y?q": "/x/%2F|y?q", "/v1.0/a+b": "/v1.0/a+b" };
    for (const [rest, expected] of Object.entries(table)) {
      const { url, headers } = await site.echo(`https://a.test/v1.0/a+b${rest}`, "-H", "X-Forwarded-Prefix: /forged");
      assert.deepEqual([url, headers["x-forwarded-prefix"]], [expected, "/v1.0/a+b"]);
    }
    const { url, headers } = await site.echo("https://a.test/v1.0/a+bc", "-H", "X-Forwarded-Prefix: /forged");
    assert.deepEqual([url, headers["x-forwarded-prefix"]], ["/v1.0/a+bc", undefined]);
  });

  it("speaks TLS or HTTP/2 to tasks, and follows a change of the protocol", async () => {
    const seen = async (...flags) => {
      const { httpVersion, servername } = await site.echo("https://a.test:443/b", ...flags);
      return [httpVersion, servername];
    };
    await serve({ path: "/b", port: 9443, backend: "https" });
    assert.deepEqual(await seen(), ["1.1", "a.test"]);
    assert.deepEqual(await seen("-H", "content-type: application/grpc"), ["2.0", "a.test"]);
    await serve({ path: "/b", port: 9444, backend: "h2c" });
    assert.deepEqual(await seen("--http1.1"), ["2.0", undefined]);
    await serve({ path: "/b", port: 9444 });
    assert.equal(await site.reach("https://a.test/b"), 502);
    await serve({ path: "/b", port: 9444, backend: "h2c" });
    assert.deepEqual(await seen(), ["2.0", undefined]);
  });

  it("passes TLS through by the server name, and decrypts the other hosts", async () => {
    const kept = await site.connectTls("a.test");
    const passed = { scheme: "tls", port: 9443 };
    await serve(
      { ...passed, host: "mail.test" },
      { ...passed, host: "*.test" },
      { ...passed, host: "closed.test", allowFrom: ["127.0.1.0/24"] },
    );
    for (const host of ["mail.test", "MAIL.test", "any.test"])
      assert.equal(await site.certificateName(host), "of-the-task.test");
    assert.equal((await site.echo("https://mail.test")).httpVersion, "2.0");
    assert.equal(await site.reach("https://closed.test"), 0);
    assert.equal(await site.reach("https://closed.test", "--interface", "127.0.1.1"), 200);
    assert.equal(await site.reach("https://no.route.test"), 0);
    assert.equal(await site.reach("https://a.test", "-H", "Host: closed.test"), 421);
    assert.equal(await site.reach("http://mail.test"), 308);
    const { headers } = await site.echo("https://a.test", "--interface", "127.0.1.7");
    assert.deepEqual([headers["x-forwarded-for"], await site.certificateName("a.test")], ["127.0.1.7", "a.test"]);
    kept.write("GET / HTTP/1.1\r\nHost: a.test\r\n\r\n");
    assert.match(String(await once(kept, "data")), /task: 2/);
    kept.destroy();

    await site.update({ other: service([4], { ...passed, host: "mail.test" }) });
    assert.match((await site.echo("https://mail.test")).task, /127\.0\.0\.4$/);
    await until(async () => !(await site.ask("show servers state")).includes("127.0.0.3"));
    assert.deepEqual(await site.proxy.failingRequests(), []);
  });

  it("waits for a first message of TLS that comes in two segments", async () => {
    await serve({ host: "mail.test", scheme: "tls", port: 9443 });
    const socket = site.connect(443);
    let isFirst = true;
    const slow = new Transform({
      transform(chunk, _, done) {
        if (!isFirst) return done(null, chunk);
        isFirst = false;
        this.push(chunk.subarray(0, 100));
        setTimeout(done, 100, null, chunk.subarray(100));
      },
    });
    slow.pipe(socket);
    const client = connect({
      socket: Duplex.from({ readable: socket, writable: slow }),
      servername: "mail.test",
      rejectUnauthorized: false,
    });
    await once(client, "secureConnect");
    assert.equal(client.getPeerCertificate().subject.CN, "of-the-task.test");
    client.on("error", () => {}).destroy();
  });

  it("loses no connection to other hosts while passed TLS begins and ends", async () => {
    let isDone = false;
    const visit = async () => {
      while (!isDone) assert.equal(await site.certificateName("a.test"), "a.test");
    };
    const change = async () => {
      for (let i = 0; i < 6; i++) await (i % 2 ? serve() : serve({ host: "mail.test", scheme: "tls" }));
    };
    await Promise.all([visit(), visit(), visit(), change().finally(() => (isDone = true))]);
  });

  it("lets no open path lead to the rest of a restricted host", async () => {
    for (const restriction of [{ allowFrom: ["192.0.2.0/24"] }, { basicAuth: "users", basicAuthId: "none" }]) {
      const host = { host: "half.test", scheme: "http" };
      await serve({ ...host, ...restriction }, { ...host, path: "/hooks" });
      assert.equal(await site.reach("http://half.test/hooks/x"), 3);
      for (const dots of ["..", "%2e%2e", "..;"])
        assert.equal(await site.reach(`http://half.test/hooks/${dots}/secret`), 400);
    }
  });

  describe("with basic authentication", () => {
    const line = (name, password, ...flags) =>
      execFileSync("htpasswd", ["-nb", ...flags, name, password], { encoding: "utf8" });
    const list = (id, ...lines) => ({
      id,
      pem: "",
      challenges: [],
      users: { users: readUsers(Buffer.from(lines.join(""))) },
    });
    const locked = (basicAuthId, route = {}) => ({ path: "/admin", basicAuth: "users", basicAuthId, ...route });
    const ADMIN = "https://a.test/admin";
    const as = (user, url = ADMIN, ...flags) => site.reach(url, "-u", user, ...flags);

    it("admits the users of htpasswd with each of its hashes, whatever their names", async () => {
      const passwords = { bcrypt: "-B", "o'neil \"#$x\\": "-2", jürgen: "-5", apr1: "-m", "a b": "-m" };
      const passwordOf = (name) => `pä:ss ${name.repeat(4)}`;
      const lines = Object.entries(passwords).map(([name, flag]) => line(name, passwordOf(name), flag));
      const other = list("other", line("eve", "secret", "-B"));
      await site.update(
        { other: service([3], locked("v1"), locked("other", { path: "/other" })) },
        { v1: list("v1", ...lines), other },
      );
      for (const name of Object.keys(passwords)) {
        const statuses = [passwordOf(name), passwordOf(name), `${passwordOf(name)}x`, ""].map((password) =>
          as(`${name}:${password}`),
        );
        assert.deepEqual(await Promise.all(statuses), [3, 3, 401, 401], name);
      }
      assert.deepEqual([await as("eve:secret", "https://a.test/other"), await as("eve:secret")], [3, 401]);
      assert.equal(await as(`bcrypt:${passwordOf("apr1")}`), 401);
      assert.match((await site.curl(ADMIN)).head, /^HTTP\S+ 401.*www-authenticate: Basic realm="a.test"/s);
      assert.equal(await site.reach("http://a.test/admin"), 308);
    });

    it("refuses other spellings of the path, and a second set of credentials", async () => {
      await site.update({ other: service([3], locked("v1")) }, { v1: list("v1", line("ann", "one", "-B")) });
      for (const path of ["//admin", "/%61dmin", "/ADMIN", "/admin;x"])
        assert.equal(await site.reach(`https://a.test${path}`), 403);
      const headers = ["ann:one", "bob:none"].flatMap((user) => ["-H", `Authorization: Basic ${btoa(user)}`]);
      assert.equal(await site.reach(ADMIN, ...headers), 401);
    });

    it("follows a new version at once, keeps it under the next agent, and is closed without users", async () => {
      await site.update({ other: service([3], locked("v2")) }, { v2: list("v2", line("ann", "one", "-B")) });
      const kept = await site.connectTls("a.test");
      const services = { web: service([2], {}), other: service([3], locked("v3")) };
      assert.equal(await as("ann:one"), 3);
      await site.update(services, { v2: undefined, v3: list("v3", line("ann", "two", "-B")) });
      assert.deepEqual([await as("ann:one"), await as("ann:two")], [401, 3]);
      kept.write(`GET /admin HTTP/1.1\r\nHost: a.test\r\nAuthorization: Basic ${btoa("ann:one")}\r\n\r\n`);
      assert.match(String(await once(kept, "data")), /^HTTP\S+ 401/);
      kept.destroy();
      const pid = site.proxy.pid();
      await site.open(services);
      assert.deepEqual([await as("ann:two"), site.proxy.pid()], [3, pid]);
      await site.update({}, { "a.test": await certificate("a.test") });
      assert.deepEqual([await as("ann:two"), await site.reach("https://a.test")], [503, 2]);
    });

    it("limits guesses of one client and of all, and keeps admitting those who have logged in", async () => {
      const users = list("slow", line("ann", "one", "-B", "-C", "12"), line("bob", "two", "-B"));
      await site.update({ other: service([3], locked("slow")) }, { slow: users });
      const from = (last) => ["--interface", `127.0.1.${last}`];
      const guessUntilLimited = async (last) => {
        const statuses = [];
        while (statuses.at(-1) !== 429 && statuses.length < 50)
          statuses.push(await as("bob:guess", ADMIN, ...from(last)));
        assert.deepEqual([...new Set(statuses)].slice(-1), [429]);
      };
      await guessUntilLimited(1);
      assert.equal(await as("bob:two", ADMIN, ...from(2)), 3);
      await guessUntilLimited(2);
      assert.equal(await as("ann:guess", ADMIN, ...from(3)), 429);
      assert.equal(await as("bob:two", ADMIN, ...from(1)), 3);
    });
  });
});
