import * as grpc from "@grpc/grpc-js";
import { expect } from "chai";
import { REMOVED, raftServiceDefinition, raftServiceHandlers } from "#control-plane/store/log/raft/raft-service.ts";
import { allowAll } from "#control-plane/store/log/raft/testing/authority.ts";
import type { TransportHost } from "#control-plane/store/log/raft/transport.ts";

describe("raft service, refused senders", () => {
  let server: grpc.Server;
  let client: grpc.Client;
  let received = 0;
  beforeEach(async () => {
    received = 0;
    // This member was recovered: its former id was 3, and the other members were 1 and 2.
    const host: Partial<TransportHost> = {
      raftId: 1_003,
      clusterId: "c1",
      isRemoved: (id) => [1, 2, 3].includes(id),
      receive: () => void received++,
      peerLost: () => {},
    };
    server = new grpc.Server();
    server.addService(raftServiceDefinition, raftServiceHandlers(host as TransportHost, allowAll));
    const port = await new Promise<number>((resolve, reject) =>
      server.bindAsync("127.0.0.1:0", grpc.ServerCredentials.createInsecure(), (e, p) => (e ? reject(e) : resolve(p))),
    );
    client = new grpc.Client(`127.0.0.1:${port}`, grpc.credentials.createInsecure());
  });
  afterEach(() => {
    client.close();
    server.forceShutdown();
  });

  const send = (from: number, to: number, clusterId = "c1"): Promise<grpc.ServiceError> =>
    new Promise((resolve) => {
      const { path, requestSerialize, responseDeserialize } = raftServiceDefinition.messages;
      const stream = client.makeBidiStreamRequest(path, requestSerialize, responseDeserialize);
      stream.on("data", () => {});
      stream.on("error", resolve);
      stream.write({ clusterId, from, to, messages: [] });
    });
  const saysRemoved = (error: grpc.ServiceError): boolean => error.metadata.get(REMOVED).length > 0;

  it("tells a removed member so, even if it addresses the former id of this member", async () => {
    expect(saysRemoved(await send(1, 1_003))).to.equal(true);
    expect(saysRemoved(await send(1, 3))).to.equal(true);
    expect(received).to.equal(0);
  });

  it("refuses unknown members and those of other clusters without calling them removed", async () => {
    for (const error of [await send(4, 3), await send(1, 3, "c2")]) {
      expect(error.code).to.equal(grpc.status.PERMISSION_DENIED);
      expect(saysRemoved(error)).to.equal(false);
    }
    expect(received).to.equal(0);
  });
});
