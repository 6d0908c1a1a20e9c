import { once } from "node:events";
import { connect, type IncomingHttpHeaders, type OutgoingHttpHeaders } from "node:http2";
import { promisify } from "node:util";
import { type Client, Server, ServerCredentials } from "@grpc/grpc-js";
import { expect } from "chai";
import { ControlDefinition } from "#proto/gen/control.ts";
import { createClient, openChannel } from "#proto/rpc/client.ts";
import { CLIENT_VERSION_HEADER, methodPath, USER_HEADER } from "#proto/rpc/definition.ts";
import { call } from "#proto/rpc/http2-call.ts";
import { addService, type Handlers, type RpcContext, type ServiceOptions } from "#proto/rpc/server.ts";
import { CLUSTER_VERSION } from "#proto/versions.ts";

const { getCluster } = ControlDefinition.methods;

for (const hops of [0, 2])
  describe(`the version of a client whose call is forwarded ${hops} times`, () => {
    const servers: Server[] = [];
    const channels: Client[] = [];
    let address: string;
    let seen: (number | undefined)[];

    const serve = async (handlers: object | undefined, options: ServiceOptions = {}): Promise<void> => {
      const server = new Server();
      addService(server, ControlDefinition, handlers as Handlers<ControlDefinition>, options);
      const port = await promisify(server.bindAsync.bind(server))("127.0.0.1:0", ServerCredentials.createInsecure());
      address = `127.0.0.1:${port}`;
      servers.push(server);
      channels.push(openChannel(address));
    };
    before(async () => {
      await serve({
        async getCluster(_: unknown, { clientVersion }: RpcContext) {
          seen.push(clientVersion);
          return {};
        },
      });
      for (let hop = 0; hop < hops; hop++) await serve(undefined, { forwardTo: () => channels[hop] });
    });
    beforeEach(() => {
      seen = [];
    });
    after(() => {
      for (const channel of channels) channel.close();
      for (const server of servers) server.forceShutdown();
    });

    /** Calls with no other headers than the necessary ones. */
    const callWith = async (headers: OutgoingHttpHeaders): Promise<IncomingHttpHeaders> => {
      const session = connect(`http://${address}`);
      const path = methodPath(ControlDefinition, getCluster);
      const stream = session.request({
        ":method": "POST",
        ":path": path,
        "content-type": "application/grpc",
        te: "trailers",
        ...headers,
      });
      const [response] = await once(stream.end(Buffer.alloc(5)), "response");
      session.destroy();
      return response;
    };

    it("is the lowest without any header", async () => {
      await callWith({});
      expect(seen).to.deep.equal([1]);
    });

    it("is that of this build for its tsctl", async () => {
      const session = connect(`http://${address}`);
      async function* request(): AsyncGenerator<object> {
        yield {};
      }
      await Array.fromAsync(call(session, ControlDefinition, getCluster, request()));
      session.destroy();
      expect(seen).to.deep.equal([CLUSTER_VERSION]);
    });

    it("is unknown for gRPC libraries, unless they name it", async () => {
      await createClient(ControlDefinition, channels.at(-1)!).getCluster({});
      await callWith({ "user-agent": "grpc-go/1.70.0", [USER_HEADER]: "eva" });
      await callWith({ "user-agent": "grpc-go/1.70.0", [CLIENT_VERSION_HEADER]: "7" });
      expect(seen).to.deep.equal([undefined, undefined, 7]);
    });

    it("must be a number from 1", async () => {
      for (const written of ["0", "0.2.0", ""]) {
        const response = await callWith({ [CLIENT_VERSION_HEADER]: written });
        expect(decodeURI(String(response["grpc-message"]))).to.contain(
          "tswarm-client-version: it is not a cluster version",
        );
      }
      expect(seen).to.deep.equal([]);
    });
  });
