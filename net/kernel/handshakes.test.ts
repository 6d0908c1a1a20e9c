import { createServer } from "node:net";
import { expect } from "chai";
import { captureProgram } from "#base/linux/program.ts";
import { countHandshakes } from "./handshakes.ts";
import { withNetns } from "./netns.ts";
import { scratchNetns } from "./testing/scratch-netns.ts";

describe("the handshakes of a namespace", () => {
  it("are those of other hosts with both families, and have failed if they were refused or dropped", async () => {
    using cleanup = new DisposableStack();
    const [server, client] = [1, 2].map(() => cleanup.adopt(scratchNetns(), (netns) => netns.remove()));
    server.ip("link", "add", "eth0", "type", "veth", "peer", "name", "eth0", "netns", client.path);
    for (const [i, netns] of [server, client].entries()) {
      for (const address of [`192.0.2.${i + 1}/24`, `fd00::${i + 1}/64 nodad`])
        netns.ip("addr", "add", ...address.split(" "), "dev", "eth0");
      for (const link of ["lo", "eth0"]) netns.ip("link", "set", link, "up");
    }
    server.exec("nft", "table inet t { chain c { type filter hook input priority 0; tcp dport 82 drop; }; }");
    const listener = createServer((socket) => socket.on("error", () => {}).end());
    withNetns(server.path, () => listener.listen(80));
    cleanup.defer(() => listener.close());
    const connect = (from, ...targets) =>
      captureProgram(["nsenter", `--net=${from.path}`, "curl", "-sg", "--noproxy", "*", ...targets], {
        signal: AbortSignal.timeout(60_000),
      });
    // Neighbour discovery could make the client repeat its first packet.
    await connect(client, "192.0.2.1:80", "[fd00::1]:80");

    const handshakes = cleanup.use(countHandshakes(server.path, 1_023));
    await connect(
      client,
      ...Array(20).fill("192.0.2.1:80"),
      "[fd00::1]:80",
      "192.0.2.1:81",
      "[fd00::1]:81",
      "192.0.2.1:1023",
    );
    await connect(server, "127.0.0.1:80", "192.0.2.1:81", "192.0.2.2:80");
    expect(handshakes.take()).to.deep.equal({ total: 23, failed: 2 });
    await connect(client, "--max-time", "0.9", "192.0.2.1:82");
    const { total, failed } = handshakes.take();
    expect(failed).to.equal(total).and.be.above(0);
  });
});
