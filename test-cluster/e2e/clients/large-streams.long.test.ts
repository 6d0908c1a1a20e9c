// Large streams beside the other traffic of a worker. release/scale/streams.test.ts has single slow readers.
import { readFileSync } from "node:fs";
import { expect } from "chai";
import { ControlDefinition, type ExecInput, ExecStart } from "#proto/gen/control.ts";
import { createClient, openChannel } from "#proto/rpc/client.ts";
import { exec, ROOT, startCluster } from "#test-cluster/e2e/fixture.ts";
import { type TestCluster, tsctl } from "#test-cluster/harness/namespaces/cluster.ts";
import { run, sleep } from "#test-cluster/harness/namespaces/system.ts";

describe("large streams", function () {
  this.timeout(180_000);
  let cluster: TestCluster;
  const at = (node: string, ...args: string[]) => tsctl(cluster.node(node), ...args);
  before(async () => {
    cluster = await startCluster("largestreams", 86, 3, 1, ["--dispatcher-heartbeat", "1s"]);
    for (const node of ["node2", "node3"]) {
      at("node1", "run", "-d", "--name", `on-${node}`, "--node", node, "localhost/busybox:1", "sleep", "9999");
      exec(cluster, `on-${node}`, "true");
    }
  });
  after(() => cluster?.down());

  /** Has a connection of its own, which is closed with the result. */
  const connect = () => {
    const channel = openChannel(`unix:${cluster.node("node1").socket}`, undefined, {
      "grpc.use_local_subchannel_pool": 1,
    });
    const over = new AbortController();
    const start = (ref: string, ...command: string[]) => {
      async function* inputs(): AsyncGenerator<ExecInput> {
        yield { input: { $case: "start", value: ExecStart.fromPartial({ ref, command }) } };
        await new Promise(() => {});
      }
      return createClient(ControlDefinition, channel).exec(inputs(), { signal: over.signal })[Symbol.asyncIterator]();
    };
    return { start, [Symbol.dispose]: () => [over.abort(), channel.close()] };
  };
  const read = async (outputs, bytes: number, counter = { bytes: 0 }) => {
    for (const end = counter.bytes + bytes; counter.bytes < end;) {
      const { output } = (await outputs.next()).value;
      if (output.$case === "stdout") counter.bytes += output.value.length;
    }
  };

  it("don't look complete if their output is cut off or can't be written", () => {
    const client = `${ROOT}/bin/tsctl --host unix:${cluster.node("node1").socket}`;
    const result = (script: string) => run("bash", ["-o", "pipefail", "-c", `{ ${script}; } 2>&1; echo $?`]);
    expect(result(`${client} exec on-node2 seq 1000000 | head -1`)).to.equal("1\n141\n");
    expect(result(`${client} cp on-node2:/bin - | head -c 0`)).to.equal("141\n");
    expect(result(`${client} exec on-node2 seq 1000000 >/dev/full`)).to.match(
      /^tsctl: failed to write the output: ENOSPC.*\n1\n$/,
    );
  });

  it("leave room for heartbeats and other commands on a slow link, also if it was fast before", async () => {
    using client = connect();
    await read(client.start("on-node2", "head", "-c", "100000000", "/dev/zero"), 100e6);
    await sleep(3_000);
    const since = `${Math.floor(Date.now() / 1_000)}`;
    // Its buffer holds 10 s of data, so only the windows keep the queue short.
    const qdisc = ["-n", cluster.node("node2").netns, "qdisc"];
    run("tc", [...qdisc, "add", "dev", "eth0", "root", "tbf", "rate", "8mbit", "burst", "70kb", "limit", "10mb"]);
    try {
      const counter = { bytes: 0 };
      for (let i = 0; i < 8; i++) read(client.start("on-node2", "cat", "/dev/zero"), 1e12, counter).catch(() => {});
      const overtaken: number[] = [];
      for (let i = 0; i < 12; i++) {
        await sleep(1_000);
        const before = counter.bytes;
        await read(client.start("on-node2", "echo"), 1);
        overtaken.push(counter.bytes - before);
      }
      expect(counter.bytes).to.be.above(6e6);
      // The streams deliver their messages in bursts of 2 MB.
      expect(
        overtaken.reduce((sum, bytes) => sum + bytes),
        `${overtaken}`,
      ).to.be.below(counter.bytes / 2);
      expect(at("node1", "events", "--since", since, "--until", "0s", "--filter", "type=node")).to.equal("");
    } finally {
      run("tc", [...qdisc, "del", "dev", "eth0", "root"]);
    }
  });

  it("need limited memory if 100 readers stall, and let a further one pass", async () => {
    const rss = () =>
      [cluster.agentPid("node1"), cluster.managerPid("node1"), cluster.agentPid("node2")].map(
        (pid) => Number(/^VmRSS:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, "utf8"))![1]) >> 10,
      );
    const before = rss();
    using client = connect();
    // Each reads enough to widen the windows.
    for (let i = 0; i < 100; i++) await read(client.start(`on-node${2 + (i % 2)}`, "cat", "/dev/zero"), 4e6);
    await sleep(4_000);
    const growth = rss().map((mib, i) => mib - before[i]!);
    console.log(`      MiB more for the connected agent, the leader and a worker: ${growth}`);
    expect(Math.max(...growth)).to.be.below(500);
    await read(client.start("on-node2", "cat", "/dev/zero"), 50e6);
  });
});
