import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { ServerCredentials } from "@grpc/grpc-js";
import { expect } from "chai";
import { ControlDefinition, type ExecInput, type ExecOutput } from "#proto/gen/control.ts";
import { createClient, openChannel } from "#proto/rpc/client.ts";
import { createGrpcServer } from "#proto/rpc/create-server.ts";
import { nextWindow, streamWindow } from "#proto/rpc/receive-window.ts";
import { addService, type Handlers } from "#proto/rpc/server.ts";
import { connectOver } from "#tsctl/connection/client.ts";

const MIB = 1 << 20;

describe("nextWindow", () => {
  const sample = { windowBytes: 65_535, bytesPerMs: 0, roundTripMs: 50 };
  /** The window after some rounds, each of which reads half a window or what the link carries. */
  const settled = (linkBytesPerMs: number, changes = {}) => {
    let now = { ...sample, ...changes };
    for (let round = 0; round < 30; round++) {
      const bytesPerMs = Math.min(linkBytesPerMs, now.windowBytes / 2 / now.roundTripMs);
      now = { ...now, windowBytes: nextWindow({ ...now, bytesPerMs }) };
    }
    return now.windowBytes;
  };

  it("grows up to its limit on a fast link", () => {
    expect(settled(1e6)).to.equal(8 * MIB);
  });
  it("lets a slow link queue at most half a second, also after it was fast", () => {
    for (const roundTripMs of [1, 50, 200, 600])
      expect(settled(1_250, { roundTripMs, windowBytes: 8 * MIB }) / 1_250, `${roundTripMs}`).to.be.within(50, 500);
  });
  it("is shared among many streams, whose readers may stall", () => {
    expect(streamWindow(8 * MIB, 2, 1)).to.equal(8 * MIB);
    expect(streamWindow(8 * MIB, 4, 4)).to.equal(2 * MIB);
    expect(100 * streamWindow(8 * MIB, 100, 1)).to.be.within(31 * MIB, 32 * MIB);
  });
});

describe("a stream over a long round trip", () => {
  const PIECE = Buffer.alloc(256 << 10);
  const PIECES = 24;
  const stdin: ExecInput = { input: { $case: "stdin", value: PIECE } };
  const stdout: ExecOutput = { output: { $case: "stdout", value: PIECE } };
  async function* exec(inputs: AsyncIterable<ExecInput>) {
    for await (const _ of inputs);
    for (let i = 0; i < PIECES; i++) yield stdout;
  }
  async function* inputs() {
    for (let i = 0; i < PIECES; i++) yield stdin;
  }

  /** Returns the most bytes that were under way at once, to the server and from it. */
  const mostUnderWay = async (call: (port: number) => Promise<void>) => {
    using cleanup = new DisposableStack();
    const server = cleanup.adopt(createGrpcServer(), (own) => own.forceShutdown());
    addService(server, ControlDefinition, { exec } as unknown as Handlers<ControlDefinition>);
    const injector = server.createConnectionInjector(ServerCredentials.createInsecure());
    const inner = cleanup.adopt(
      createServer({ noDelay: true }, (socket) => injector.injectConnection(socket)),
      (own) => own.close(),
    );
    const most = [0, 0];
    const delay = (from: Socket, to: Socket, direction: number) => {
      let bytes = 0;
      from.on("error", () => {}).on("close", () => to.destroy());
      from.on("data", (data) => {
        bytes += data.length;
        most[direction] = Math.max(most[direction]!, bytes);
        setTimeout(() => {
          bytes -= data.length;
          to.write(data);
        }, 20);
      });
    };
    const portOf = async (listener: typeof inner) => {
      await once(listener.listen(0, "127.0.0.1"), "listening");
      return (listener.address() as AddressInfo).port;
    };
    const port = await portOf(inner);
    const relay = createServer({ noDelay: true }, (client) => {
      const onward = connect({ port, host: "127.0.0.1", noDelay: true });
      delay(client, onward, 0);
      delay(onward, client, 1);
    });
    await call(await portOf(cleanup.adopt(relay, (own) => own.close())));
    return most;
  };

  it("has more than the default window under way, between nodes", async () => {
    const most = await mostUnderWay(async (port) => {
      const channel = openChannel(`127.0.0.1:${port}`, undefined, { "grpc.ssl_target_name_override": undefined });
      expect(await Array.fromAsync(createClient(ControlDefinition, channel).exec(inputs()))).to.have.length(PIECES);
      channel.close();
    });
    for (const bytes of most) expect(bytes).to.be.above(128 << 10);
  }).timeout(60_000);

  it("has more than the default window under way, with tsctl", async () => {
    const most = await mostUnderWay(async (port) => {
      const connection = connectOver(connect(port, "127.0.0.1"));
      expect(await Array.fromAsync(connection.client(ControlDefinition).exec(inputs()))).to.have.length(PIECES);
      connection.close();
    });
    for (const bytes of most) expect(bytes).to.be.above(128 << 10);
  }).timeout(60_000);
});
