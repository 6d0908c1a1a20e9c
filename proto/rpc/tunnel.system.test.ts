import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { connect, createServer } from "node:net";
import { buffer } from "node:stream/consumers";
import { expect } from "chai";
import { joinSocket } from "#proto/rpc/tunnel.ts";

const socketPair = async () => {
  const server = createServer({ allowHalfOpen: true });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const outer = connect({ port: server.address().port, host: "127.0.0.1", allowHalfOpen: true });
  const [inner] = await once(server, "connection");
  server.close();
  return { outer, inner };
};

it("a connection through a distant tunnel keeps its bytes, and widens its window", async () => {
  const [client, server] = [await socketPair(), await socketPair()];
  let [underWay, most] = [0, 0];
  const delayed = (receive) => (event) => {
    const bytes = event.$case === "data" ? event.value.length : 0;
    underWay += bytes;
    most = Math.max(most, underWay);
    setTimeout(() => {
      underWay -= bytes;
      receive(event);
    }, 20);
  };
  const toServer = joinSocket(
    server.inner,
    delayed((event) => toClient(event)),
    async () => {},
  );
  const toClient = joinSocket(client.inner, delayed(toServer), async () => {});
  const data = randomBytes(20e6);
  client.outer.end(data);
  expect((await buffer(server.outer.iterator({ destroyOnReturn: false }))).equals(data)).to.equal(true);
  server.outer.end("thanks");
  expect(`${await buffer(client.outer)}`).to.equal("thanks");
  expect(most).to.be.within(600e3, 9e6);
}).timeout(60_000);
