import { Metadata, type ServiceError } from "@grpc/grpc-js";
import { expect } from "chai";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { startTestManager, type TestManager } from "#control-plane/manager/testing/manager.ts";
import { createReadLimits } from "#control-plane/nodes/identity/read-limits.ts";
import { Flow, FlowsResponse, ListNetworksRequest } from "#proto/gen/control.ts";
import { MAX_FLOWS } from "#proto/model/flow-sums.ts";
import type { Identity } from "#proto/rpc/security.ts";
import type { Peer } from "#proto/rpc/server.ts";

const worker = (nodeId: string): Peer => ({ nodeId, clusterId: "c", role: "worker" });
/** Field 1 as an empty message, and field 15 as a number, which no request has. */
const [EMPTY, UNKNOWN] = ["0a00", "7800"];
const repeated = (field: string, count: number): Buffer => Buffer.alloc(2 * count, field, "hex");

describe("limits for decoding", () => {
  it("delay the messages of a worker that sends many fields, in their order, and not those of others", async () => {
    const clock = createManualClock();
    const limitOf = createReadLimits(clock);
    const read: string[] = [];
    const send = async (nodeId: string, fields: number): Promise<void> => {
      await limitOf(worker(nodeId))(repeated(EMPTY, fields), ListNetworksRequest.decode);
      read.push(`${nodeId} ${fields}`);
    };
    for (const fields of [100_000, 100_001, 1]) void send("w1", fields);
    void send("w2", 2);
    await clock.pass(50);
    expect(read).to.deep.equal(["w1 100000", "w2 2"]);
    await clock.pass(1_000);
    expect(read.slice(2)).to.deep.equal(["w1 100001", "w1 1"]);
  });

  it("allow the largest message of an agent", async () => {
    const end = { kind: "service", id: "s" };
    const counts = { connections: 1, refused: 1, unanswered: 1, rttUs: 1 };
    const traffic = { sentPackets: 1, sentBytes: 1, receivedPackets: 1, receivedBytes: 1 };
    const flow = Flow.fromPartial({ from: end, to: end, networkId: "n", protocol: 1, port: 1, ...counts, ...traffic });
    const bytes = FlowsResponse.encode(FlowsResponse.fromPartial({ flows: Array(MAX_FLOWS).fill(flow) })).finish();
    const { flows } = await createReadLimits(createManualClock())(worker("w1"))(bytes, FlowsResponse.decode);
    expect(flows).to.have.length(MAX_FLOWS);
  });

  describe("of a manager", () => {
    let manager: TestManager;
    before(async () => {
      manager = await startTestManager();
    });
    after(() => manager.close());

    const raw = (bytes: Buffer): Buffer => bytes;
    const refusalOf = (identity: Identity | undefined, method: string, bytes: Buffer): Promise<string> =>
      new Promise((resolve) => {
        const done = (error: ServiceError | null) => resolve(error?.details ?? "none");
        manager.dial(identity).makeUnaryRequest(`/tswarm.v1.${method}`, raw, raw, bytes, new Metadata(), done);
      });

    it("refuse too many fields from workers and from clients without a certificate", async () => {
      const own = await manager.identity("w1", "worker");
      expect(await refusalOf(undefined, "Ca/GetRootCa", repeated(UNKNOWN, 1_000))).to.include("too many fields");
      expect(await refusalOf(own, "Control/ListNetworks", repeated(EMPTY, 300_000))).to.include("too many fields");
      expect(await refusalOf(own, "Dispatcher/Session", repeated(UNKNOWN, 300_000))).to.include("too many fields");
    });

    it("name unknown fields without searching the request for each of them", async () => {
      const own = await manager.identity("m1", "manager");
      expect(await refusalOf(own, "Control/ListNetworks", repeated(UNKNOWN, 100_000))).to.include("#15");
    });
  });
});
