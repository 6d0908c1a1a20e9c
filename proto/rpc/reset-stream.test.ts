import { promisify } from "node:util";
import { ServerCredentials } from "@grpc/grpc-js";
import { expect } from "chai";
import { ControlDefinition } from "#proto/gen/control.ts";
import { createClient, openChannel } from "#proto/rpc/client.ts";
import { createGrpcServer } from "#proto/rpc/create-server.ts";
import { addService } from "#proto/rpc/server.ts";

describe("a call that the server resets just when its client has ended", () => {
  it("fails, and the process survives", async () => {
    async function* exec(inputs, { reset }) {
      yield { output: { $case: "exitCode", value: 0 } };
      for await (const _ of inputs) reset();
    }
    const unused = Object.fromEntries(Object.keys(ControlDefinition.methods).map((name) => [name, async () => ({})]));
    const server = createGrpcServer();
    addService(server, ControlDefinition, { ...unused, exec });
    const port = await promisify(server.bindAsync).call(server, "127.0.0.1:0", ServerCredentials.createInsecure());
    const channel = openChannel(`127.0.0.1:${port}`);
    const call = async () => {
      const answered = Promise.withResolvers();
      async function* inputs() {
        await answered.promise;
        yield {};
      }
      for await (const _ of createClient(ControlDefinition, channel).exec(inputs())) answered.resolve();
    };
    try {
      for (let i = 0; i < 20; i++) expect(await call().catch(({ code }) => code)).to.equal("unavailable");
    } finally {
      channel.close();
      server.forceShutdown();
    }
  });
});
