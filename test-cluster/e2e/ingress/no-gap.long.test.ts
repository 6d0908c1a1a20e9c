// With default settings, replacing the only replica of a service fails no request. THOROUGH=1 runs 20 releases of each kind.
import { execFile } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect } from "chai";
import { debianDocker } from "#base/testing/debian-package.ts";
import { repetitions } from "#base/testing/repetitions.ts";
import { eventually, startCluster } from "#test-cluster/e2e/fixture.ts";
import { type TestCluster, tsctl } from "#test-cluster/harness/namespaces/cluster.ts";
import { run, sleep } from "#test-cluster/harness/namespaces/system.ts";
import { APP, APP_SERVICE } from "#test-cluster/harness/routes/app/container.ts";
import { withoutLoss } from "#test-cluster/harness/routes/load/without-loss.ts";
import { curlArgs, type Visitor, visit } from "#test-cluster/harness/routes/visitor.ts";

const RELEASES = Number(process.env.RELEASES ?? repetitions(20));
const healthcheck = { test: "wget -qO /dev/null http://127.0.0.1:8000/", start_period: "1m", start_interval: "1s" };
const withVolume = (name: string): object => ({ volumes: [...APP_SERVICE.volumes, `${name}:/data`] });

const SERVICES: Readonly<Record<string, object>> = {
  plain: {},
  checked: { healthcheck },
  data: withVolume("data"),
  both: { healthcheck, ...withVolume("both") },
};

const stackOf = (release: number): object => {
  const common = { ...APP_SERVICE, environment: { LISTEN_AFTER_MS: 10_000, RELEASE: release } };
  const services = Object.entries(SERVICES).map(([name, own]) => [
    name,
    { ...common, "x-ports": [`${name}.test:8000`], ...own },
  ]);
  return {
    services: Object.fromEntries(services),
    volumes: { data: { "x-backup": { consistent: "stop" } }, both: {} },
  };
};

describe("the only replica behind a route", function () {
  this.timeout(300_000 + RELEASES * 120_000);
  let cluster: TestCluster;
  let visitor: Visitor;
  const at = (...args: string[]): string => tsctl(cluster.node("node1"), ...args);
  const dockerSocket = (): string => `${cluster.node("node1").dir}/run/docker.sock`;
  const docker = (...args: string[]): string => run(debianDocker(), ["--host", `unix://${dockerSocket()}`, ...args]);
  const deploy = (release: number): void => {
    const file = join(cluster.layout.dir, "stack.yml");
    writeFileSync(file, JSON.stringify(stackOf(release)));
    at("stack", "deploy", "-c", file, "s");
  };
  const taskOf = (name: string): string =>
    at("service", "ps", "--quiet", "--filter=desired-state=running", name).trim();
  const nodeOf = (name: string): string =>
    at("service", "ps", "--filter=desired-state=running", "--format={{.Node}}", name).trim();
  const statusOf = (name: string): string =>
    visitor.curl(cluster.layout.nodes[0]!.ipv4, `https://${name}.test/`, "--no-fail", "-o/dev/null", "-w%{http_code}");

  const slowRequest = (seconds: number) => {
    const request = curlArgs(cluster.layout.nodes[0]!.ipv4, `https://plain.test/?delay=${1_000 * seconds}`);
    const flags = ["--cacert", visitor.ca, "--max-time", "90", "--no-fail", "-dx", "-o/dev/null", "-w%{http_code}"];
    return promisify(execFile)("nsenter", [visitor.enter, "curl", ...request, ...flags]);
  };

  /** Each of these services gets GETs and POSTs at both nodes. */
  const underLoad = async ([name, ...others]: readonly string[], action: () => unknown): Promise<void> => {
    if (name === undefined) return void (await action());
    const addresses = cluster.layout.nodes.map(({ ipv4 }) => ipv4);
    const load = { host: `${name}.test`, kinds: ["get", "kept", "http2"], addresses, pauseMs: 200 } as const;
    const { answered } = await withoutLoss(visitor, load, () => underLoad(others, action));
    console.log(`      ${name}: ${answered} requests`);
  };

  before(async () => {
    cluster = await startCluster("tswnogap", 217, 2, 1);
    deploy(0);
    visitor = await visit(cluster);
    for (const name of Object.keys(SERVICES)) await visitor.untilServed(`https://${name}.test/`);
  });
  after(() => cluster?.down());

  it(`fails no request in ${RELEASES} releases, with and without a volume and a health check`, async () => {
    await underLoad(Object.keys(SERVICES), () => {
      for (let release = 1; release <= RELEASES; release++) deploy(release);
    });
  });

  it("fails no request while its volume moves", async () => {
    const to = nodeOf("s_data") === "node1" ? "node2" : "node1";
    await underLoad(["data"], () => {
      at("volume", "move", "s_data", `--to=${to}`);
      at("service", "wait", "s_data");
    });
    expect(nodeOf("s_data")).to.equal(to);
  });

  it("fails no request while a backup stops it", async () => {
    const [repository, secret] = [join(cluster.layout.dir, "backups"), join(cluster.layout.dir, "restic.env")];
    mkdirSync(repository);
    writeFileSync(secret, "RESTIC_PASSWORD=test\n");
    at("secret", "create", "restic", secret);
    at("cluster", "update", `--backup-repository=${repository}`, "--backup-secret=restic", "--backup-schedule=none");
    const restarts = (): number => JSON.parse(at("inspect", taskOf("s_data")))[0].status.restarts ?? 0;
    const before = restarts();
    await underLoad(["data"], () => {
      at("backup", "now", "s_data");
      at("service", "wait", "s_data");
    });
    expect(restarts()).to.be.above(before);
  });

  it("fails no request if a host port or a full network leaves no room for a second task", async () => {
    at("network", "create", "--driver=overlay", "--subnet=10.217.0.0/24", "--ip-range=10.217.0.8/32", "tiny");
    const flags = {
      port: ["--publish=mode=host,published=8099,target=8000", "--constraint=node.hostname==node2"],
      full: ["--network=tiny", "--endpoint-mode=dnsrr"],
    };
    for (const [name, own] of Object.entries(flags)) {
      at("service", "create", `--name=${name}`, `--publish=${name}.test:8000/https`, ...own, ...APP);
      await visitor.untilServed(`https://${name}.test/`);
      await underLoad([name], () => at("service", "update", "--force", name));
      at("service", "rm", name);
    }
  });

  it("gets the connections of an ingress port only when it listens", async () => {
    at("service", "create", "--name=mesh", "--publish=8098:8000", "--env=LISTEN_AFTER_MS=10000", ...APP);
    const ask = (): string => JSON.parse(visitor.curl(cluster.layout.nodes[0]!.ipv4, "http://mesh:8098/")).task;
    const first = await eventually("it listens", 20_000, ask);
    await eventually("the managers know", 5_000, () => at("inspect", taskOf("mesh")).includes("8000/tcp"));
    at("service", "update", "--detach", "--force", "mesh");
    while (ask() === first) await sleep(50);
    at("service", "rm", "mesh");
  });

  it("finishes a request that takes 50 s, although two releases don't wait for it", async () => {
    const poll = slowRequest(50);
    await sleep(1_000);
    for (const ms of [0, 10_000]) at("service", "update", `--env-add=LISTEN_AFTER_MS=${ms}`, "s_plain");
    await sleep(100);
    expect(poll.child.exitCode).to.equal(null);
    expect((await poll).stdout).to.equal("200");
  });

  it("keeps its defaults when docker sends the service back, and fails no request in a drain", async () => {
    docker("service", "update", "--detach", "--no-resolve-image", "--label-add=a=b", "s_plain");
    expect(docker("service", "inspect", "--format={{.Spec.UpdateConfig.Order}}", "s_plain")).to.contain("start-first");
    const stored = run("curl", ["-s", "--unix-socket", dockerSocket(), "http://localhost/services/s_plain"]);
    expect(JSON.parse(stored).Spec.UpdateConfig).to.include({ Order: "" }).and.not.have.property("FailureAction");
    at("service", "scale", "s_data=0", "s_both=0");
    const from = nodeOf("s_plain");
    await underLoad(["plain"], () => {
      at("node", "update", "--availability=drain", from);
      at("service", "wait", "s_plain");
    });
    expect(nodeOf("s_plain")).not.to.equal(from);
    at("node", "update", "--availability=active", from);
  });

  it("answers 503 without replicas", () => {
    expect(statusOf("data")).to.equal("503");
  });

  it("keeps serving beside a version that never listens, which is rolled back", async () => {
    await underLoad(["plain"], () => {
      const update = (): string => at("service", "update", "--env-add=LISTEN_AFTER_MS=3600000", "s_plain");
      expect(update).to.throw(/does not listen on 8000\/tcp/);
    });
    expect(at("service", "inspect", "--pretty", "s_plain")).to.contain("LISTEN_AFTER_MS=10000");
  });
});
