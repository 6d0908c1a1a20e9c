import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { fakeControl } from "#client/testing/fake-control.ts";
import { type StatsRequest, StatsResponse } from "#proto/gen/control.ts";
import { FakeCluster, type FakeOptions, tsctl } from "#tsctl/testing/fake-cluster.ts";

const usage = {
  nanoCpus: 1.5e9,
  memoryBytes: 48 << 20,
  memoryLimitBytes: 64 << 20,
  receivedBytes: 1_500,
  sentBytes: 20,
  readBytes: 3_600_000,
  writtenBytes: 0,
  pids: 2,
  cpus: 4,
  cpuUs: 9_000,
  interfaces: [],
};
const container = (taskName: string, more = {}) => ({ taskId: `${taskName}-0123456789abcdef`, taskName, ...more });
const answers = [
  { nodeId: "n2", hostname: "node-2", containers: [container("web.10", { usage })] },
  { nodeId: "n1", hostname: "node-1", containers: [container("web.2", { usage }), container("old.1")] },
  { nodeId: "n3", hostname: "node-3", error: "node node-3 is not connected: see tsctl node ls" },
].map((answer) => StatsResponse.fromPartial(answer));

describe("tsctl stats", () => {
  let requests: StatsRequest[];
  beforeEach(() => {
    requests = [];
  });
  const run = (line: string, more: FakeOptions = {}, given = answers, format?: string) => {
    const control = fakeControl({
      async *stats(request: StatsRequest) {
        requests.push(request);
        yield* given;
      },
    });
    return tsctl(new FakeCluster(), [...line.split(" "), ...(format ? ["--format", format] : [])], {
      control,
      ...more,
    });
  };

  it("shows the usage of containers, and names the nodes that did not answer", async () => {
    const { out, err, code } = await run("stats --no-stream --all --filter node=node-1 web");
    expect(out.split("\n").map((line) => line.trimEnd())).to.deep.equal([
      "CONTAINER ID   NAME      NODE      CPU %     MEM USAGE / LIMIT   MEM %     NET I/O       BLOCK I/O    PIDS",
      "old.1-012345   old.1     node-1    --        --                  --        --            --           --",
      "web.2-012345   web.2     node-1    150.00%   48MiB / 64MiB       75.00%    1.5kB / 20B   3.6MB / 0B   2",
      "web.10-01234   web.10    node-2    150.00%   48MiB / 64MiB       75.00%    1.5kB / 20B   3.6MB / 0B   2",
      "",
    ]);
    expect(err).to.equal("warning: node node-3 is not connected: see tsctl node ls\n");
    expect(code).to.equal(0);
    const choice = { refs: ["web"], nodes: ["node-1"], hosts: false, all: true, watch: false };
    expect(requests).to.deep.equal([{ ...choice, files: undefined, history: undefined }]);
  });

  it("has the fields of docker stats", async () => {
    const { out } = await run("stats --no-stream --format json");
    expect(JSON.parse(out.split("\n")[1]!)).to.deep.include({ Name: "web.2", CPUPerc: "150.00%", PIDs: 2 });
    const { out: text } = await run("stats --no-stream", {}, answers, "{{.Name}} {{.MemPerc}} {{.NetIO}}");
    expect(text).to.equal("old.1 -- --\nweb.2 75.00% 1.5kB / 20B\nweb.10 75.00% 1.5kB / 20B\n");
  });

  it("shows the usage of nodes", async () => {
    const hosts = answers.map((answer) => (answer.error === "" ? { ...answer, containers: [], host: usage } : answer));
    const { out } = await run("node stats --no-stream node-1 self", {}, hosts);
    expect(out.split("\n").map((line) => line.trimEnd())).to.deep.equal([
      "ID        HOSTNAME   CPUS      CPU %     MEM USAGE / LIMIT   MEM %     NET I/O       BLOCK I/O    PIDS",
      "n1        node-1     4         150.00%   48MiB / 64MiB       75.00%    1.5kB / 20B   3.6MB / 0B   2",
      "n2        node-2     4         150.00%   48MiB / 64MiB       75.00%    1.5kB / 20B   3.6MB / 0B   2",
      "",
    ]);
    expect(requests[0]).to.deep.include({ nodes: ["node-1", new FakeCluster().nodes[0]!.id], hosts: true });
  });

  describe("without --no-stream", () => {
    /** Sends the answers, then nothing until the user presses Ctrl-C after about `seconds` of the fake clock. */
    const watch = async (seconds: number, more: FakeOptions) => {
      const controller = new AbortController();
      let failures = 1;
      const control = fakeControl({
        async *stats(request: StatsRequest) {
          requests.push(request);
          yield* answers;
          if (failures-- > 0) throw new TswarmError("not_leader", "the leader has changed");
          await new Promise((resolve) => controller.signal.addEventListener("abort", resolve));
        },
      });
      let shown = 0;
      const drained = async () => {
        if (++shown === seconds) controller.abort();
      };
      return tsctl(new FakeCluster(), ["stats"], { control, interrupt: controller.signal, drained, ...more });
    };

    it("updates the table in place, also after a change of the leader", async () => {
      const { out, code } = await watch(3, { tty: true });
      const [first, second] = out.split("\x1b[J");
      expect(first).to.contain("\x1b[2Kweb.2-012345   web.2     node-1    150.00%");
      expect(first).to.contain("\x1b[2Kwarning: node node-3 is not connected");
      expect(second!.startsWith("\x1b[5A\x1b[2KCONTAINER ID")).to.equal(true);
      expect(code).to.equal(0);
      expect(requests).to.have.length(2);
      expect(requests[1]!.watch).to.equal(true);
    });

    it("does not show old values of a node that has stopped answering", async () => {
      const { out, err } = await watch(8, {});
      expect(out.split("CONTAINER ID").at(-1)).not.to.contain("web");
      expect(err).to.match(/warning: node node-1 has not answered for \d s/);
    });
  });
});
