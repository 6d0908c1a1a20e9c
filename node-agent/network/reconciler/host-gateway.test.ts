import { expect } from "chai";
import { Network, Task } from "#proto/gen/types.ts";
import { hostGatewayOf } from "./host-gateway.ts";

const network = (driver: string, internal: boolean, ...gateways: string[]): Network =>
  Network.fromPartial({ spec: { driver, internal }, subnets: gateways.map((gateway) => ({ gateway })) });

const networks = new Map([
  ["lan", network("macvlan", false, "192.0.2.254")],
  ["back", network("bridge", true, "172.18.0.1")],
  ["front", network("bridge", false, "fd00::1", "172.19.0.1")],
  ["host", network("host", false)],
]);

const on = (...ids: string[]): Task => Task.fromPartial({ attachments: ids.map((networkId) => ({ networkId })) });

describe("the address for host-gateway", () => {
  it("is that of the node", () => {
    expect(hostGatewayOf(on("front"), networks, "192.0.2.1")).to.equal("192.0.2.1");
    expect(hostGatewayOf(on("host"), networks, "127.0.0.1")).to.equal("127.0.0.1");
  });

  it("is the gateway of a bridge if the node's address is on the loopback interface", () => {
    expect(hostGatewayOf(on("lan", "back", "front"), networks, "127.0.0.1")).to.equal("172.19.0.1");
  });
});
