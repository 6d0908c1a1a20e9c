import { expect } from "chai";
import { fakeControl } from "#client/testing/fake-control.ts";
import { type FlowsRequest, FlowsResponse } from "#proto/gen/control.ts";
import { PortProtocol } from "#proto/gen/types.ts";
import { FakeCluster, type FakeOptions, tsctl } from "#tsctl/testing/fake-cluster.ts";

const flow = (from: string, to: string, more = {}) => ({
  ...{ from: { kind: "service", id: from, name: from }, to: { kind: "service", id: to, name: to } },
  ...{ networkId: "n", network: "back", port: 5_432 },
  ...more,
});
const answers = [
  { hostname: "node-1", flows: [] },
  { hostname: "node-1", flows: [flow("web", "db", { connections: 3, sentBytes: 1_500, sentPackets: 12, rttUs: 214 })] },
  { hostname: "node-2", error: "the kernel does not allow it" },
  {
    hostname: "node-3",
    flows: [
      flow("web", "db", { connections: 2, sentBytes: 500, sentPackets: 3, receivedBytes: 20, receivedPackets: 1 }),
      flow("web", "statsd", { protocol: PortProtocol.UDP, port: 8_125, sentBytes: 37, sentPackets: 1 }),
      flow("zed", "db", { refused: 2, unanswered: 1 }),
    ],
  },
].map((answer) => FlowsResponse.fromPartial(answer));

describe("tsctl net flows", () => {
  let requests: FlowsRequest[];
  const run = (args: string[], more: FakeOptions = {}) => {
    requests = [];
    const control = fakeControl({
      async *flows(request: FlowsRequest) {
        requests.push(request);
        yield* answers;
      },
    });
    return tsctl(new FakeCluster(), ["net", "flows", ...args], { control, ...more });
  };

  it("adds up what the nodes count, and begins with what fails", async () => {
    const { out, err } = await run(["--from", "web", "--failed", "--stack", "shop"]);
    expect(out.split("\n").map((line) => line.trimEnd())).to.deep.equal([
      "FROM      TO        PORT       NETWORK   CONNECTIONS   FAILED                        SENT      RECEIVED   PACKETS   RTT",
      "zed       db        5432/tcp   back      0             2 refused, 1 without answer   0B        0B         0 / 0     -",
      "web       db        5432/tcp   back      5             -                             2kB       20B        15 / 1    0.21 ms",
      "web       statsd    8125/udp   back      -             -                             37B       0B         1 / 0     -",
      "",
    ]);
    expect(err).to.equal("warning: node-2: the kernel does not allow it\n");
    expect(requests).to.deep.equal([{ from: "web", to: "", failed: true, stack: "shop" }]);
  });

  it("names each server outside, and keeps `outside` in the field To", async () => {
    const flows = ["pay.test", "192.0.2.7", undefined].map((host) =>
      flow("web", "", { to: { kind: "outside", name: "outside", host } }),
    );
    const control = fakeControl({
      async *flows() {
        yield FlowsResponse.fromPartial({ flows });
      },
    });
    expect((await run([], { control })).out).to.match(/web +outside .*\nweb +192\.0\.2\.7 .*\nweb +pay\.test /);
    const { out } = await run(["--format", "{{.To}}={{.Host}}"], { control });
    expect(out).to.equal("outside=\noutside=192.0.2.7\noutside=pay.test\n");
  });

  it("says that there were none", async () => {
    const control = fakeControl({ async *flows() {} });
    const { err } = await run([], { control });
    expect(err).to.equal("There were no such connections in 5 seconds. --follow counts for longer.\n");
  });

  it("prints new flows as they arrive with --follow", async () => {
    const { out } = await run(["--follow", "--format", "{{.From}} {{.To}} {{.Connections}}"]);
    expect(out).to.equal("web db 3\nzed db 0\nweb db 2\nweb statsd -\n");
  });
});
