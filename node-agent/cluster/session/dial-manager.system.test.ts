import { once } from "node:events";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { credentials } from "@grpc/grpc-js";
import { expect } from "chai";
import { dialManager } from "#node-agent/cluster/session/dial-manager.ts";

describe("the channel for a session", () => {
  it("resets a connection that still waits for its handshake when it is closed", async () => {
    const server = createServer().listen(0, "127.0.0.1");
    await once(server, "listening");
    try {
      const channel = dialManager(`127.0.0.1:${(server.address() as AddressInfo).port}`, credentials.createSsl());
      channel.getChannel().getConnectivityState(true);
      const [socket] = (await once(server, "connection")) as [Socket];
      // As in the queue of a manager, the data stays unread.
      await once(socket, "readable");
      channel.close();
      const [error] = await once(socket, "error");
      expect(error).to.have.property("code", "ECONNRESET");
    } finally {
      server.close();
    }
  });
});
