// The sockets of test nodes are visible on this machine, but their addresses are not. No test here opens a connection.
import { expect } from "chai";
import { publishForwardedAddress, publishManagerAddress } from "#base/node/manager-address.ts";
import { managerBeside } from "#tsctl/connection/token-tls.ts";
import { createCluster, findCluster, ROOT } from "./cluster.ts";
import type { NodeLayout } from "./layout.ts";
import { run } from "./system.ts";

const NAME = "tswtoken";

describe("the manager that gets a token for a test node's socket", () => {
  let node: NodeLayout;
  before(async () => {
    await findCluster(NAME)?.down();
    node = (await createCluster({ name: NAME, number: 92, nodes: 1, kind: "namespaces" })).node("node1");
    publishManagerAddress(node.socket, "0.0.0.0:2377", `${node.ipv4}:2377`);
  });
  after(() => findCluster(NAME)?.down());

  it("is none outside of the node's namespace", () => {
    expect(() => managerBeside(node.socket)).to.throw(`ip netns exec ${node.netns}`);
  });

  it("is the node's address inside", () => {
    const script = `import("${ROOT}/base/node/manager-address.ts").then((m) => console.log(m.readManagerAddress("${node.socket}")))`;
    expect(run("ip", ["netns", "exec", node.netns, process.execPath, "-e", script])).to.equal(`${node.ipv4}:2377\n`);
  });

  it("is the port on loopback, once that is forwarded", () => {
    publishForwardedAddress(node.socket, "127.0.0.1:12377");
    expect(managerBeside(node.socket)).to.equal("127.0.0.1:12377");
  });
});
