import { once } from "node:events";
import { connect, createServer, type Socket } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "chai";
import { untilRead } from "./until-read.ts";

describe("untilRead", () => {
  it("waits until the other side of a Unix socket has read", async () => {
    const path = `\0tswarm-until-read-${process.pid}`;
    const server = createServer({ pauseOnConnect: true }).listen(path);
    const writer = connect(path);
    const [[reader]] = (await Promise.all([once(server, "connection"), once(writer, "connect")])) as [
      [Socket],
      unknown,
    ];
    try {
      writer.write("headers");
      const read = untilRead(writer).then(() => "read");
      expect(await Promise.race([read, sleep(30, "waits")])).to.equal("waits");
      reader.resume();
      await read;
      expect(await Promise.race([untilRead(writer).then(() => "read"), sleep(30, "waits")])).to.equal("read");
    } finally {
      for (const socket of [reader, writer]) socket.destroy();
      server.close();
    }
  });
});
