// The loads of e2e/nodes/busy-host.long.test.ts with the package's unit and cgroup v2, and those that need a small host.
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { eventually } from "#test-cluster/e2e/fixture.ts";
import {
  AGENT_FLAG,
  type BusyHost,
  IMAGE,
  LOADS,
  type Load,
  startTraffic,
  underLoad,
} from "#test-cluster/e2e/nodes/busy-host.ts";
import { ensureImages } from "#test-cluster/harness/images/images.ts";
import { ROOT } from "#test-cluster/harness/namespaces/cluster.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";
import { writePackage } from "#tsctl/deb/write-package.ts";
import { type DebianMachine, startDebianMachine } from "./debian-machine.ts";

describe("a busy host with systemd", function () {
  this.timeout(1_200_000);
  let dir: string;
  let machine: DebianMachine;
  let host: BusyHost;

  before(async () => {
    dir = mkdtempSync(join(tmpdir(), "tswarm-busy-"));
    const debFile = await writePackage(ROOT, "amd64", dir);
    const { archive } = (await ensureImages()).images.find(({ name }) => name === IMAGE)!;
    machine = await startDebianMachine("bookworm");
    host = {
      sh: (script) => machine.sh(`set -e; ${script}`),
      startService(script) {
        machine.sh(
          `echo '${script}' >/run/other.sh; systemd-run --unit other --slice other -p OOMPolicy=continue sh /run/other.sh`,
        );
        return () => void machine.sh("systemctl stop other");
      },
      slowness: 10,
    };
    run("scp", ["-F", machine.sshConfig, debFile, "root@machine:/root/tswarm.deb"]);
    run("scp", ["-F", machine.sshConfig, archive, "root@machine:/root/image.tar"]);
    host.sh(`echo OPTIONS=${AGENT_FLAG} >/etc/default/tswarm-agent; dpkg -i --force-confold /root/tswarm.deb`);
    await eventually("the agent answers", 60_000, () => host.sh("tsctl info"));
    host.sh("tsctl cluster init --advertise-addr 10.0.2.15; tsctl image load -i /root/image.tar");
    await startTraffic(host);
  });
  afterEach(function () {
    if (this.currentTest?.state === "failed") console.log(machine.sh("journalctl -u tswarm-agent -n 40 -o cat"));
  });
  after(async () => {
    await machine?.stop();
    rmSync(dir, { recursive: true, force: true });
  });

  it("protects the agent against all other groups, and limits the containers together", () => {
    const read = (file: string) => Number(/\d+/.exec(host.sh(`cat /sys/fs/cgroup/${file}`))?.[0]);
    expect(read("tswarm-agent.service/cpu.weight")).to.equal(10 * read("system.slice/cpu.weight"));
    expect(read("tswarm-agent.service/memory.min")).to.equal(192 << 20);
    expect(read("tswarm/memory.max")).to.be.within(450 << 20, 512 << 20);
    expect(read("tswarm/pids.max")).to.be.below(Number(host.sh("cat /proc/sys/kernel/threads-max")));
    expect(host.sh("for pid in $(pgrep conmon); do cat /proc/$pid/cgroup; done")).to.match(
      /^(0::\/tswarm\/\w+-log\n){2}$/,
    );
  });

  /** @param awaited a script that ends when the load has had its full effect */
  const itAnswersWith = (load: Load, awaited = "true") =>
    it(`answers with ${load.name}`, async () => {
      const { answered, failed, nodeEvents, removalMs } = await underLoad(host, load, () => host.sh(awaited));
      console.log(`      ${answered} requests, and ${Math.round(removalMs)} ms for the removal`);
      expect(failed).to.equal(0);
      expect(answered).to.be.above(0);
      expect(nodeEvents).not.to.match(/down|disconnected/);
    });

  const untilKill = "timeout 300 sh -c 'until dmesg | grep -q oom-kill:; do sleep 5; done'";

  itAnswersWith(LOADS.none);
  itAnswersWith(LOADS.memory, untilKill);

  it("has let the containers' limit of memory act, and not the host's", () => {
    expect(host.sh("cat /sys/fs/cgroup/tswarm/memory.events")).to.match(/^oom [1-9]/m);
    expect(host.sh("dmesg")).not.to.include("global_oom");
  });

  itAnswersWith(LOADS.programMemory, `dmesg --clear; ${untilKill}`);
  for (const load of [LOADS.program, LOADS.cpu, LOADS.forks]) itAnswersWith(load);

  it("names the container that fills the table of conntrack", async () => {
    const flood = "for i in $(seq 600); do ping -c 1 10.0.2.15; done >/dev/null; touch /done; exec sleep 9999";
    host.sh(`sysctl net.netfilter.nf_conntrack_icmp_timeout=1200
      tsctl run -d --name flood --cap-add NET_RAW ${IMAGE} sh -c '${flood}'
      tsctl exec flood timeout 600 sh -c 'until [ -e /done ]; do sleep 1; done'`);
    const count = Number(host.sh("cat /proc/sys/net/netfilter/nf_conntrack_count"));
    expect(count).to.be.above(500);
    host.sh(`sysctl net.netfilter.nf_conntrack_max=${Math.round(count * 1.03)}`);
    await eventually("status names it", 120_000, () =>
      expect(host.sh("tsctl status || true")).to.match(
        /overloaded \(connections\)[\s\S]*largest\s+consumer\s+is\s+flood/,
      ),
    );
  });
});
