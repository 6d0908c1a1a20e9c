// The slow tests of node-agent/ingress/proxy/haproxy.
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { certificate, Site, service, until } from "#node-agent/ingress/proxy/haproxy/testing/site.ts";

describe("HAProxy", () => {
  let site: Site;
  beforeEach(async () => {
    site = new Site();
    await site.open({ web: service([2], { certificateId: "own" }) }, { own: await certificate("own") });
  });
  afterEach(() => site.remove());

  it("is adopted by an agent that stalls between its connection and its first command", async () => {
    const pid = site.proxy.pid();
    const opened = site.open({ web: service([2], { certificateId: "own" }) });
    // Longer than HAProxy waits for a command by default.
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 12_000);
    await opened;
    assert.equal(site.proxy.pid(), pid);
  });

  it("gives up a held request when its time is over", async () => {
    await site.update({ web: { ...service([], { certificateId: "own" }), isHeld: true } });
    const curl = ["curl", "-sk", "-o/dev/null", "-w%{http_code}", "--connect-to", "::127.0.0.1:", "https://a.test/"];
    assert.equal(await site.run(curl, AbortSignal.timeout(300_000)), "503");
    assert.deepEqual(site.warnings, []);
  }).timeout(360_000);

  it("carries Chromium's WebSockets over HTTP/2", async () => {
    const log = `${site.parent}/net.json`;
    const flags = [
      "--headless",
      "--no-sandbox",
      "--ignore-certificate-errors",
      "--disable-background-networking",
      `--user-data-dir=${site.parent}/profile`,
    ];
    const page = site.run([
      "chromium",
      ...flags,
      "--host-resolver-rules=MAP a.test 127.0.0.1, MAP * ~NOTFOUND",
      `--log-net-log=${log}`,
      "--dump-dom",
      "https://a.test/hold",
    ]);
    await until(() => site.held.length === 1);
    site.held[0]!.setHeader("content-type", "text/html; charset=utf-8").write(`<script>
      const socket = new WebSocket("wss://a.test/");
      socket.onopen = () => socket.send("echo");
      socket.onmessage = ({ data }) => { document.title = data; fetch("/hold", { method: "POST" }); };
    </script>`);
    await until(() => site.held.length === 2);
    for (const response of site.held) response.end();
    assert.match(await page, /<title>echo</);
    assert.ok(readFileSync(log, "utf8").includes(":protocol: websocket"));
  });

  it("grows to 1,000 services under load without losing a request", async () => {
    const pids = new Set<number>();
    let isDone = false;
    const load = async (...flags: string[]): Promise<string[]> => {
      const curl = [
        "curl",
        "-sk",
        "-o/dev/null",
        "-dx",
        "-w%{http_code} %{errormsg}\\n",
        "--connect-to",
        "::127.0.0.1:",
      ];
      const results = new Set<string>();
      while (!isDone)
        for (const line of (await site.run([...curl, ...flags, "https://a.test/[1-500]"])).trim().split("\n"))
          results.add(line.trim());
      return [...results];
    };
    const loads = Promise.all([load("--http1.1"), load("--http2"), load("--http1.1", "-HConnection: close")]);
    try {
      for (let i = 0; i < 1_000; i++) {
        await site.update({ [i]: service([3], { host: `s${i}.test`, certificateId: "own" }) });
        pids.add(site.proxy.pid());
      }
    } finally {
      isDone = true;
    }
    assert.deepEqual(await loads, [["200"], ["200"], ["200"]]);
    assert.equal(pids.size, 8);
    assert.deepEqual([await site.reach("https://s0.test"), await site.reach("https://s999.test")], [3, 3]);
    assert.deepEqual(site.warnings, []);
  });

  it("gives up a request on a kept connection to a lost task", async () => {
    const client = await site.connectTls("a.test");
    // A connection that is busy can't be closed as idle before the task is lost.
    client.write("POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 1\r\n\r\n");
    await until(() => site.isConnected(2));
    site.netns.exec(
      "nft",
      "table ip lost { chain in { type filter hook input priority 0; ip daddr 127.0.0.2 drop; }; }",
    );
    client.write("x");
    assert.match(String(await once(client, "data")), /^HTTP\/1.1 502/);
    client.destroy();
  });

  it("keeps a process whose answer waits for a stalled agent", async () => {
    await site.open({ web: service([3], {}) });
    const pid = site.proxy.pid();
    process.kill(pid, "SIGSTOP");
    const opened = site.open({ web: service([3], {}) });
    await new Promise((resolve) => setTimeout(() => setImmediate(resolve), 1_000));
    process.kill(pid, "SIGCONT");
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 35_000);
    await opened;
    assert.equal(site.proxy.pid(), pid);
  });

  it("replaces a process that hangs", async () => {
    process.kill(site.proxy.pid(), "SIGSTOP");
    await site.open({ web: service([3], {}) });
    assert.equal(await site.reach("https://a.test"), 3);
  });
});
