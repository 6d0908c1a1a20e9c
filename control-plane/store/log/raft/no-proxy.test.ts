import { once } from "node:events";
import { type AddressInfo, createServer, type Server } from "node:net";
import { credentials } from "@grpc/grpc-js";
import { expect } from "chai";
import { jsonLogger, realClock, systemRandom } from "#base/node/system.ts";
import { grpcTransport } from "#control-plane/store/log/raft/grpc-transport.ts";
import { requestJoin } from "#control-plane/store/log/raft/membership-client.ts";
import type { TransportHost } from "#control-plane/store/log/raft/transport.ts";
import { connected, openChannel } from "#proto/rpc/client.ts";

/** Each function connects to an address, and returns a function that ends this. */
const CLIENTS: Readonly<Record<string, (addr: string) => () => void>> = {
  "calls to managers"(addr) {
    const channel = openChannel(addr);
    void connected(channel, 1_000);
    return () => channel.close();
  },
  "requests to join the quorum"(addr) {
    requestJoin(addr, credentials.createInsecure(), { nodeId: "n1", addr }).catch(() => {});
    return () => {};
  },
  "messages of raft"(addr) {
    const host: Partial<TransportHost> = { raftId: 1, clusterId: "c1", unreachable() {}, peerLost() {} };
    const transport = grpcTransport({
      credentials: credentials.createInsecure(),
      clock: realClock,
      random: systemRandom,
      logger: jsonLogger(() => {}, "error"),
    })(host as TransportHost);
    transport.setPeers([{ raftId: 2, nodeId: "n2", addr }]);
    return () => transport.close();
  },
};

describe("connections between nodes on a host with proxy variables", () => {
  const original = process.env;
  let servers: Server[] = [];
  afterEach(() => {
    process.env = original;
    for (const server of servers) server.close();
    servers = [];
  });

  const listen = async (onConnection: () => void): Promise<string> => {
    const server = createServer((socket) => {
      socket.destroy();
      onConnection();
    });
    servers.push(server);
    await once(server.listen(0, "127.0.0.1"), "listening");
    return `127.0.0.1:${(server.address() as AddressInfo).port}`;
  };

  for (const [name, connect] of Object.entries(CLIENTS))
    it(`${name} go directly to the other node`, async () => {
      const reached = Promise.withResolvers<string>();
      const proxy = `http://${await listen(() => reached.resolve("proxy"))}`;
      const names = ["grpc_proxy", "https_proxy", "http_proxy", "HTTPS_PROXY", "HTTP_PROXY"];
      process.env = Object.fromEntries(names.map((variable) => [variable, proxy]));
      const close = connect(await listen(() => reached.resolve("node")));
      const first = await reached.promise;
      close();
      expect(first).to.equal("node");
    });
});
