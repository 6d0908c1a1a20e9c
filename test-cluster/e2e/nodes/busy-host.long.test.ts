// release/install/busy-host.test.ts has the same loads with the package's unit and cgroup v2.
import { readFileSync } from "node:fs";
import { expect } from "chai";
import { defaultPids, hostPids } from "#node-agent/containers/runtime/reserve.ts";
import { eventually } from "#test-cluster/e2e/fixture.ts";
import { usualArchives } from "#test-cluster/harness/images/images.ts";
import { createCluster, findCluster, type TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { type BusyHost, LOADS, type Load, startTraffic, underLoad } from "./busy-host.ts";
import { busyNamespaceHost } from "./busy-namespace-host.ts";

describe("a busy host", function () {
  this.timeout(240_000);
  let cluster: TestCluster;
  let host: BusyHost;
  before(async () => {
    await findCluster("busyhost")?.down();
    cluster = await createCluster({ name: "busyhost", number: 84, nodes: 1, images: await usualArchives() });
    host = await busyNamespaceHost(cluster);
    await startTraffic(host);
  });
  after(() => cluster?.down());

  const survive = async <T>(load: Load, observe = () => undefined as T) => {
    const { answered, failed, nodeEvents, observed } = await underLoad(host, load, observe);
    expect(failed).to.equal(0);
    expect(answered).to.be.above(5);
    expect(nodeEvents).not.to.match(/down|disconnected/);
    return observed;
  };
  const offender = (format: string) => host.sh(`tsctl inspect --format '${format}' offender.1`).trim();

  for (const load of [LOADS.program, LOADS.cpu, LOADS.disk])
    it(`answers during ${load.name}, and names the cause`, () => survive(load));

  it("keeps a flooded log within twice its limit, and counts the work for its container", async () => {
    const { sizes, groups } = await survive(LOADS.logs, () => {
      const id = offender("{{.ID}}");
      const folder = `${cluster.node("node1").dir}/data/tasks/${id}`;
      const size = `find ${folder} -maxdepth 1 -name '*log*' -printf '%i %s\\n' 2>/dev/null | sort -u -k 1,1 | awk '{ s += $2 } END { print s }'`;
      return {
        sizes: host.sh(`for i in $(seq 200); do ${size}; sleep 0.02; done`).trim().split("\n").map(Number),
        groups: readFileSync(`/proc/${host.sh(`pgrep -f '^[^ ]*conmon .*--cid=${id}'`).trim()}/cgroup`, "utf8"),
      };
    });
    expect(Math.max(...sizes)).to.be.within(10e6, 60 * 2 ** 20);
    expect(groups).to.match(/(cpu[\w,]*|^0:):.*\/containers\/\w+-log$/m);
  });

  it("stops a fork bomb at the default limit", async () => {
    const pids = await survive(LOADS.forks, () => host.sh("tsctl stats --no-stream --format '{{.PIDs}}' offender.1"));
    expect(Number(pids)).to.be.within(1_000, Math.min(16_020, defaultPids(hostPids())));
  });

  it("reports no overload afterwards, and leaves no control group of the offenders", async () => {
    await eventually("the findings end", 30_000, () => !host.sh("tsctl status || true").includes("overloaded"));
    const groups = `find /sys/fs/cgroup -type d -path '*/${cluster.node("node1").cgroup}/containers/*-log' -printf '%f\\n' | sort -u`;
    expect(host.sh(groups).trim().split("\n")).to.have.length(2);
  });
});
