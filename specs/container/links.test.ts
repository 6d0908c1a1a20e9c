import { expect } from "chai";
import { Network, Task } from "#proto/gen/types.ts";
import { linkAddresses, linkHosts, linkVariables } from "#specs/container/links.ts";

describe("a link on the default network", () => {
  const networks = new Map([["br", Network.fromPartial({ predefined: true, spec: { driver: "bridge" } })]]);
  const linked = Task.fromPartial({
    name: "cache",
    spec: { container: { hostname: "box" } },
    attachments: [
      { networkId: "other", ipv4: "10.0.0.2/24" },
      { networkId: "br", ipv4: "172.17.0.5/16" },
    ],
  });
  const link = { alias: "my-db", linked, addresses: linkAddresses(linked, networks) };

  it("is in /etc/hosts with all names of the container", () => {
    expect(linkHosts(link)).to.deep.equal(["172.17.0.5\tmy-db box cache"]);
  });

  it("has variables for the ports, the name and the variables of the container", () => {
    expect(linkVariables("web", link, ["80/tcp"], ["MODE=x", "PATH=/bin"])).to.deep.equal([
      "MY_DB_PORT=tcp://172.17.0.5:80",
      "MY_DB_PORT_80_TCP=tcp://172.17.0.5:80",
      "MY_DB_PORT_80_TCP_ADDR=172.17.0.5",
      "MY_DB_PORT_80_TCP_PORT=80",
      "MY_DB_PORT_80_TCP_PROTO=tcp",
      "MY_DB_NAME=/web/my-db",
      "MY_DB_ENV_MODE=x",
    ]);
  });

  it("names the lowest port first", () => {
    expect(linkVariables("web", link, ["443/tcp", "80/tcp"], [])).to.include("MY_DB_PORT=tcp://172.17.0.5:80");
  });
});
