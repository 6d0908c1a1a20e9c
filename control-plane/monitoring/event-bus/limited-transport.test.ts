import { once } from "node:events";
import { type AddressInfo, createServer, type Server, type Socket } from "node:net";
import { expect } from "chai";
import { connectLimited } from "./limited-transport.ts";

const INFO = 'INFO {"server_id":"test","version":"2.10.0","proto":1,"max_payload":1048576}\r\n';
const FLOOD = 4 << 20;

describe("the connection to NATS", () => {
  let server: Server;
  afterEach(() => server.close());

  /** Connects to a server that is played by the test. */
  const start = async (timeout = 60_000) => {
    server = createServer((socket) => socket.on("error", () => {}));
    await once(server.listen(0, "127.0.0.1"), "listening");
    const servers = `127.0.0.1:${(server.address() as AddressInfo).port}`;
    const connecting = connectLimited({ servers, reconnect: false, timeout });
    const failure = connecting.then(undefined, (error: Error) => error.message);
    const [socket] = (await once(server, "connection")) as [Socket];
    return { connecting, failure, socket };
  };
  const connected = async () => {
    const { connecting, socket } = await start();
    socket.on("data", (data) => data.includes("PING") && socket.write("PONG\r\n")).write(INFO);
    return { connection: await connecting, socket };
  };

  it("ends if the greeting has no end", async () => {
    const { failure, socket } = await start();
    socket.write("x".repeat(FLOOD));
    expect(await failure).to.include("much more than answers");
  });

  for (const [name, flood] of Object.entries({
    "a huge message": `MSG a 1 50000000\r\n${"x".repeat(FLOOD)}`,
    "pings without a pause": "PING\r\n".repeat(FLOOD / 6),
  }))
    it(`ends if the server sends ${name}`, async () => {
      const { connection, socket } = await connected();
      socket.write(flood);
      await connection.closed();
    });

  it("stays open while the server only answers", async () => {
    const { connection, socket } = await connected();
    const answer = `MSG a 1 100000\r\n${"x".repeat(100_000)}\r\n`;
    for (let i = 0; i < 30; i++) {
      connection.publish("a", Buffer.alloc(500_000));
      socket.write(answer);
      await connection.flush();
    }
    expect(connection.isClosed()).to.equal(false);
    await connection.close();
  });

  it("is closed if the server never greets", async () => {
    const { socket } = await start(500);
    await once(socket.resume(), "close");
  });
});
