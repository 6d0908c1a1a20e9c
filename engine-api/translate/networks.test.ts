import { expect } from "chai";
import { fieldsOf } from "#engine-api/translate/fields.ts";
import {
  attachmentFromDocker,
  networkDetails,
  networkFromDocker,
  networkToDocker,
} from "#engine-api/translate/networks.ts";
import { NetworkView } from "#proto/gen/control.ts";
import { Network, type NetworkSpec, Node, TaskState } from "#proto/gen/types.ts";
import { containerId } from "#proto/model/container-id.ts";
import { checkNetworkSpec } from "#specs/network/network.ts";

const stored = (spec: NetworkSpec, more: Parameters<typeof Network.fromPartial>[0] = {}): Network =>
  Network.fromPartial({ id: "n1", meta: { version: 1, createdAt: 1_000 }, spec: checkNetworkSpec(spec), ...more });

/** What Docker's command line sends without flags (20.10.24). */
const CLI = {
  CheckDuplicate: true,
  Driver: "bridge",
  Scope: "",
  EnableIPv6: false,
  IPAM: { Driver: "default", Options: {}, Config: [] },
  Internal: false,
  Attachable: false,
  Ingress: false,
  ConfigOnly: false,
  ConfigFrom: null,
  Options: {},
  Labels: {},
  Name: "n1",
};

describe("networks for Docker's clients", () => {
  it("look like those of Docker", () => {
    const subnets = [{ subnet: "172.22.0.0/16", gateway: "172.22.0.1" }];
    expect(networkToDocker(stored(networkFromDocker(CLI, "node1"), { subnets }))).to.deep.equal({
      Name: "n1",
      Id: "6e31".padEnd(64, "0"),
      Created: "1970-01-01T00:00:01.000Z",
      Scope: "local",
      Driver: "bridge",
      EnableIPv4: true,
      EnableIPv6: false,
      IPAM: { Driver: "default", Options: null, Config: [{ Subnet: "172.22.0.0/16", Gateway: "172.22.0.1" }] },
      Internal: false,
      Attachable: false,
      Ingress: false,
      ConfigFrom: { Network: "" },
      ConfigOnly: false,
      Containers: {},
      Options: {},
      Labels: {},
    });
  });

  it("belong to the node, except overlays", () => {
    // docker-py sends null for what was not given.
    const body = { Name: "x", Driver: null, Options: null, IPAM: { Config: [{ Subnet: null, Gateway: null }] } };
    expect(networkFromDocker(body, "node1")).to.deep.include({ driver: "bridge", node: "node1", ipam: [] });
    expect(networkFromDocker({ Name: "x", Driver: "overlay" }, "node1").node).to.equal("");
    const template = { ConfigFrom: { Network: "t" }, Name: "x", Driver: "macvlan", Scope: "swarm" };
    expect(networkFromDocker(template, "node1")).to.include({ node: "", configFrom: "t", ipv4: false });
  });

  it("have the scope swarm if they were created for the cluster, whatever their driver", () => {
    const scopeOf = (body: object, more = {}) =>
      networkToDocker(stored(networkFromDocker({ ...CLI, ...body }, "node1"), more)).Scope;
    expect([
      scopeOf({ Scope: "swarm" }),
      scopeOf({ Driver: "overlay", Ingress: true }, { predefined: true }),
    ]).to.deep.equal(["swarm", "swarm"]);
    expect([scopeOf({ ConfigOnly: true }), scopeOf({ Scope: "swarm" }, { predefined: true })]).to.deep.equal([
      "local",
      "local",
    ]);
  });

  it("that are config-only belong to the cluster, and have no driver", () => {
    for (const Driver of ["bridge", "macvlan"]) {
      const body = { Name: "t", Driver, ConfigOnly: true, Options: { parent: "eth0" } };
      expect(networkFromDocker(body, "node1")).to.include({ node: "", driver: "", configOnly: true });
    }
  });

  it("keep subnets with ranges and reserved addresses", () => {
    const config = {
      Subnet: "172.28.0.0/16",
      IPRange: "172.28.5.0/24",
      Gateway: "172.28.5.254",
      AuxiliaryAddresses: { a: "172.28.1.5" },
    };
    const spec = networkFromDocker({ Name: "x", IPAM: { Config: [config] } }, "node1");
    expect(networkToDocker(stored(spec, { subnets: spec.ipam })).IPAM.Config).to.deep.equal([config]);
  });

  it("list the running containers of the node, and the services of all nodes on request", () => {
    const network = stored(networkFromDocker({ Name: "ov", Driver: "overlay" }, "node1"));
    const attachments = [{ networkId: "n1", ipv4: "10.0.1.3/24", mac: "02:42:0a:00:01:03" }];
    const running = { state: TaskState.TASK_RUNNING };
    const view = NetworkView.fromPartial({
      network,
      services: [{ id: "s1", spec: { annotations: { name: "web" } }, vips: [{ networkId: "n1", ipv4: "10.0.1.2" }] }],
      tasks: [
        { id: "t1", name: "web.1", serviceId: "s1", nodeId: "node1", status: running, attachments },
        { id: "t2", name: "web.2", serviceId: "s1", nodeId: "node2", status: running, attachments },
        { id: "t3", name: "box", nodeId: "node1", status: { state: TaskState.TASK_READY }, attachments },
      ],
    });
    const nodes = ["node1", "node2"].map((id) => Node.fromPartial({ id, status: { addr: `addr-${id}` } }));
    const shown = networkDetails(view, { nodeId: "node1", nodes, isVerbose: true }) as Record<string, object>;
    expect(shown.Containers).to.have.all.keys(containerId("t1"));
    expect((shown.Containers as Record<string, object>)[containerId("t1")]).to.include({
      Name: "web.1.t1",
      MacAddress: "02:42:0a:00:01:03",
      IPv4Address: "10.0.1.3/24",
      IPv6Address: "",
    });
    expect(shown.Peers).to.deep.equal([
      { Name: "node1", IP: "addr-node1" },
      { Name: "node2", IP: "addr-node2" },
    ]);
    const { VIP, Tasks } = (shown.Services as Record<string, { VIP: string; Tasks: object[] }>).web!;
    expect([VIP, Tasks.length]).to.deep.equal(["10.0.1.2", 2]);
  });
});

describe("endpoints of Docker's clients", () => {
  it("keep a MAC that the user has chosen, and not the generated one of an inspected container", () => {
    const macOf = (settings: object): string => attachmentFromDocker("n1", fieldsOf({ ...settings })).mac;
    const MacAddress = "02:42:0a:00:01:03";
    expect(macOf({ MacAddress })).to.equal(MacAddress);
    expect(macOf({ MacAddress, IPAddress: "10.0.1.4" })).to.equal(MacAddress);
    expect(macOf({ MacAddress, IPAddress: "10.0.1.3" })).to.equal("");
  });
});
