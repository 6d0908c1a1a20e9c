import { mkdtempSync, rmSync } from "node:fs";
import { ServerCredentials } from "@grpc/grpc-js";
import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { createLocalServer, type LocalServerOptions } from "#node-agent/api/local-server.ts";
import { ControlDefinition, CreateServiceRequest } from "#proto/gen/control.ts";
import { createClient, openChannel } from "#proto/rpc/client.ts";

describe("the agent's local server", () => {
  it("holds back calls that name images until the managers know the node's images", async () => {
    const [isHeld, reported] = [Promise.withResolvers<string>(), Promise.withResolvers<void>()];
    const server = createLocalServer({
      node: {
        control() {
          throw new TswarmError("invalid", "forwarded");
        },
      },
      streams: {},
      tags: { recorded() {} },
      imagesReported() {
        isHeld.resolve("held");
        return reported.promise;
      },
    } as unknown as LocalServerOptions);
    const dir = mkdtempSync("/tmp/tswarm-local-");
    const address = `unix:${dir}/socket`;
    await new Promise((resolve) => server.bindAsync(address, ServerCredentials.createInsecure(), resolve));
    const channel = openChannel(address);
    const control = createClient(ControlDefinition, channel);
    const outcomeOf = (call: Promise<unknown>): Promise<unknown> => call.catch(({ message }) => message);
    try {
      const created = outcomeOf(control.createService(CreateServiceRequest.fromPartial({})));
      expect(await Promise.race([created, isHeld.promise])).to.equal("held");
      const listed = outcomeOf(control.listNodes({ filters: [] })).then((outcome) => `list ${outcome}`);
      expect(await Promise.race([created, listed])).to.equal("list forwarded");
      reported.resolve();
      expect(await created).to.equal("forwarded");
    } finally {
      channel.close();
      server.forceShutdown();
      rmSync(dir, { recursive: true });
    }
  });
});
