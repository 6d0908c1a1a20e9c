// Tests `tsctl net why`, `net test` and `net capture` with what needs netem and ESP in the kernel.
import assert from "node:assert/strict";
import { execFile, spawnSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import type { Diagnosis } from "#diagnosis/paths/model/diagnosis.ts";
import { eventually, exec, ROOT, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import { scaleTimeout, type TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

const TSCTL = join(ROOT, "bin/tsctl");

describe("an encrypted overlay between two nodes", function () {
  this.timeout(scaleTimeout(120_000));
  let cluster: TestCluster;
  const at = (...args: string[]) => tsctl(cluster.node("node1"), ...args);
  const net = (...args: string[]) => ["--host", `unix:${cluster.node("node1").socket}`, "net", ...args];
  const request = () => exec(cluster, "client.1", "curl", "-sSm10", "http://web/");
  const why = (): Diagnosis => {
    // On a slow host, emulated nodes need more than two minutes for an examination.
    const args = net("why", "client", "web:80", "--timeout", "5m", "--format", "json");
    const { stdout, stderr } = spawnSync(TSCTL, args, { encoding: "utf8" });
    assert.equal(stderr, "");
    return JSON.parse(stdout);
  };

  before(async () => {
    // An emulated node misses the usual heartbeats while it traces.
    cluster = await startCluster("explained", 252, 2, 1, ["--dispatcher-heartbeat", "30s"]);
    at("network", "create", "-d", "overlay", "--opt", "encrypted", "back");
    const create = (name: string, node: string, ...rest: string[]) =>
      at(
        "service",
        "create",
        "-d",
        "--name",
        name,
        "--network",
        "back",
        "--constraint",
        `node.hostname==${node}`,
        ...rest,
      );
    create("web", "node2", "localhost/web:1");
    create("client", "node1", "localhost/tools:1", "sleep", "3600");
    await eventually("web answers", 10_000, request);
  });
  after(() => cluster?.down());

  it("has a healthy path, with ESP in both directions", () => {
    const found = why();
    assert.match(found.summary, /^client\.1 reaches web:80/, JSON.stringify(found));
    const encrypted = found.stations.filter(({ what }) => what.includes("ESP")).map(({ direction }) => direction);
    assert.deepEqual([...new Set(encrypted)], ["request", "answer"], JSON.stringify(found));
  });

  it("is captured as plain text", async () => {
    const args = net("capture", "back", "-c", "20", "--duration", "3m", "-w", "-", "tcp port 80");
    const capture = promisify(execFile)(TSCTL, args, { encoding: "latin1" });
    await eventually("the capture ends", 5_000, () => request() !== "" && capture.child.exitCode !== null);
    const { stdout } = await capture;
    for (const text of ["GET / HTTP/1.1", "HTTP/1.1 200 OK"]) assert.ok(stdout.includes(text), text);
  });

  it("is slow because of an injected delay", () => {
    const id = at("net", "fault", "add", "--from", "client", "--to", "web", "--delay", "200ms", "--for", "5m").trim();
    const found = why();
    at("net", "fault", "rm", id);
    assert.equal(found.cause?.code, "injected_fault", JSON.stringify(found));
    assert.match(found.summary, /^a round trip .* takes \d+ ms, and a fault was injected: 200 ms delay/);
    assert.ok(found.remedy.includes(id), found.remedy);
  });

  it("passes a test of a stack file with a delay", () => {
    const file = join(cluster.layout.dir, "tests.yaml");
    writeFileSync(file, 'x-tests: [{ from: client, to: "web:80", http_status: 200, fault: { delay: 200ms } }]');
    const { stdout, stderr } = spawnSync(TSCTL, net("test", "-f", file, "--format", "json"), { encoding: "utf8" });
    assert.equal(stderr, "");
    const { ok, found } = JSON.parse(stdout);
    assert.ok(ok && Number.parseFloat(found) >= 200, found);
    assert.equal(at("net", "fault", "ls", "-q"), "");
  });

  it("is closed by a host's rule that drops ESP", () => {
    const rules = "table inet mine { chain in { type filter hook input priority 0; meta l4proto esp drop; }; }";
    cluster.onHost("node2", "nft", rules);
    assert.throws(request);
    const found = why();
    assert.deepEqual(found.cause?.place, { node: "node2" }, JSON.stringify(found));
    // The text is missing if nft is too slow to list it.
    assert.match(
      found.summary,
      /drops the request \(in ESP\): the rule (`.* drop`|with handle 2) in chain in of table inet mine/,
    );
  });
});
