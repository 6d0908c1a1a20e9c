// What real clients can do through routes.
import { createHash, randomBytes } from "node:crypto";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { chromium } from "playwright-core";
import { repetitions } from "#base/testing/repetitions.ts";
import { eventually, ROOT, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";
import { APP } from "#test-cluster/harness/routes/app/container.ts";
import type { Echo } from "#test-cluster/harness/routes/app/main.ts";
import { type Load, withoutLoss } from "#test-cluster/harness/routes/load/without-loss.ts";
import { type Visitor, visit } from "#test-cluster/harness/routes/visitor.ts";

const URL = "https://shop.test/";
const ADDRESSES = ["192.168.32.1", "192.168.32.2", "192.168.32.3"] as const;
const [FIRST] = ADDRESSES;
const LOAD: Load = { host: "shop.test", kinds: ["fresh", "kept", "http2", "websocket"], addresses: ADDRESSES };

describe("routes", () => {
  let cluster: TestCluster;
  let visitor: Visitor;
  const at = (...args: string[]): string => tsctl(cluster.node("node1"), ...args);
  const file = (name: string): string => join(cluster.layout.dir, name);
  const deploy = (stack: string, route: object, secrets = {}): void => {
    const web = { image: "localhost/web:1", "x-ports": [route], deploy: { replicas: 3 } };
    writeFileSync(file("stack.yml"), JSON.stringify({ services: { web }, secrets }));
    at("stack", "deploy", "-c", file("stack.yml"), stack);
  };

  before(async () => {
    cluster = await startCluster("tswroutes", 32, 3, 1);
    const routes = ["-p", "shop.test:8000/https", "-p", "shop.test/test.Echo:9000/https"];
    // WebSockets stay open for the whole drain time.
    const updates = ["--update-order=start-first", "--drain-timeout=2s"];
    at("service", "create", "--name=shop", "--replicas=2", ...routes, ...updates, ...APP);
    visitor = await visit(cluster);
    await visitor.untilServed(URL);
  });
  after(() => cluster?.down());

  it("are trusted by Chromium with the local CA, over HTTP/2 and with WebSockets", async () => {
    const database = file("home/.pki/nssdb");
    mkdirSync(database, { recursive: true });
    run("certutil", ["-d", `sql:${database}`, "-N", "--empty-password"]);
    const script = `#!/bin/sh\nexec nsenter ${visitor.enter} ${process.env.CHROMIUM ?? "/usr/bin/chromium"} "$@"\n`;
    writeFileSync(file("chromium"), script, { mode: 0o755 });
    const browse = async (): Promise<unknown> => {
      const browser = await chromium.launch({
        executablePath: file("chromium"),
        env: { PATH: process.env.PATH, HOME: file("home") },
        args: [`--host-resolver-rules=MAP shop.test ${FIRST}, MAP * ~NOTFOUND`],
      });
      try {
        const page = await browser.newPage();
        await page.goto("http://shop.test/");
        return await page.evaluate(`new Promise((resolve, reject) => {
          const socket = new WebSocket("wss://shop.test/");
          const [{ nextHopProtocol }] = performance.getEntriesByType("navigation");
          socket.onopen = () => socket.send("hello");
          socket.onmessage = ({ data }) => resolve([location.href, nextHopProtocol, data]);
          socket.onerror = reject;
        })`);
      } finally {
        await browser.close();
      }
    };
    expect(await browse().catch(String)).to.contain("ERR_CERT_AUTHORITY_INVALID");
    run("certutil", ["-d", `sql:${database}`, "-A", "-t", "C,,", "-n", "tswarm", "-i", visitor.ca]);
    expect(await browse()).to.deep.equal([URL, "h2", "hello"]);
  });

  it("carry gRPC streams in both directions", () => {
    const client = [
      process.execPath,
      join(ROOT, "test-cluster/harness/routes/grpc/main.ts"),
      visitor.ca,
      "shop.test",
      FIRST,
    ];
    expect(run("nsenter", [visitor.enter, ...client, "a", "b", "c"])).to.equal("a\nb\nc\n");
  });

  for (const version of ["--http1.1", "--http2"]) {
    it(`pass on the beginning of an endless answer with ${version}`, () => {
      expect(() => visitor.curl(FIRST, `${URL}stream`, version, "--max-time", "3"))
        .to.throw("timed out")
        .with.property("stdout", "data: first\n\n");
    });

    it(`take an upload of 100 MiB with ${version}`, () => {
      const data = randomBytes(100 << 20);
      writeFileSync(file("upload"), data);
      const echo: Echo = JSON.parse(visitor.curl(FIRST, URL, version, "--max-time", "120", "-T", file("upload")));
      expect(echo.sha256).to.equal(createHash("sha256").update(data).digest("hex"));
    });
  }

  it("admit only the allowed sources", async () => {
    deploy("admin", { host: "admin.test", port: 80, allow_from: [`${visitor.ipv4}/32`] });
    await visitor.untilServed("https://admin.test/");
    const claim = ["-H", `X-Forwarded-For: ${visitor.ipv4}`];
    expect(() => visitor.curl(cluster.node("node1").ipv6, "https://admin.test/", ...claim)).to.throw("error: 403");
  });

  it("keep a client with a cookie at its task, on all nodes", async () => {
    const url = "https://sticky.test/";
    deploy("sticky", { host: "sticky.test", port: 80, sticky: "cookie" });
    const tasksAt = (address: string, ...flags: string[]): string[] => [
      ...new Set(Array.from({ length: 9 }, () => visitor.curl(address, url, ...flags).split(" ")[0]!)),
    ];
    for (const address of ADDRESSES) await eventually("all tasks answer", 10_000, () => tasksAt(address).length === 3);
    const [task] = visitor.curl(FIRST, url, "--cookie-jar", file("cookies")).split(" ");
    for (const address of ADDRESSES) expect(tasksAt(address, "--cookie", file("cookies"))).to.deep.equal([task]);
  });

  it("come and go, and rotate an own wildcard certificate, without disturbing another route", async () => {
    const certificate = (name: string): string => {
      const [key, chain] = [file(`${name}.key`), file(`${name}.crt`)];
      const subject = ["-subj", `/CN=${name}`, "-addext", "subjectAltName=DNS:*.own.test"];
      run("openssl", ["req", "-x509", "-newkey", "rsa:2048", "-nodes", ...subject, "-keyout", key, "-out", chain]);
      writeFileSync(file(name), Buffer.concat([readFileSync(key), readFileSync(chain)]));
      return file(name);
    };
    await withoutLoss(visitor, LOAD, async () => {
      at("secret", "create", "own_tls", certificate("first"));
      deploy("own", { host: "*.own.test", port: 80, certificate: "own_tls" }, { own_tls: { external: true } });
      await visitor.untilServed("https://a.own.test/", "--cacert", file("first.crt"));
      at("secret", "rotate", "own_tls", certificate("second"));
      await visitor.untilServed("https://b.own.test/", "--cacert", file("second.crt"));
      at("stack", "rm", "own");
    });
  });

  const UPDATES = repetitions(20);
  it(`lose no request and no kept connection in ${UPDATES} rolling updates`, async () => {
    const { keptConnections } = await withoutLoss(visitor, LOAD, () => {
      for (let i = 0; i < UPDATES; i++) at("service", "update", "--force", "shop");
    });
    expect(keptConnections).to.equal(2 * ADDRESSES.length);
  }).timeout(900_000);
});
