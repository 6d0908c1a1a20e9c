import { expect } from "chai";
import * as ops from "#control-plane/operations/index.ts";
import { refused, running, start } from "#control-plane/operations/testing/container-fixture.ts";
import { cluster, commit, ctx, joins } from "#control-plane/operations/testing/network-fixture.ts";
import { containerId } from "#proto/model/container-id.ts";

const joining = (owner: string, settings: object = {}, networks: object[] = [{ target: `container:${owner}` }]) =>
  running(`beside-${owner}`, [], { spec: { container: { image: "localhost/web:1", ...settings }, networks } });

describe("containers that use the namespaces of another one", () => {
  it("have its id, and no networks", () => {
    const state = cluster();
    const { id } = start(state, running("vpn"));
    const task = start(state, joining("vpn", { pidMode: "container:vpn", ipcMode: `container:${containerId(id)}` }));
    expect(task).to.deep.include({ networkOwner: id, attachments: [], nodeId: "node1" });
    expect(task.spec!.networks).to.deep.equal([]);
    expect(task.spec!.container).to.include({ pidMode: `container:${id}`, ipcMode: `container:${id}` });
    expect(start(state, joining(task.name)).networkOwner).to.equal(id);
  });

  it("must be on its node, and don't learn about other nodes", () => {
    const state = cluster();
    joins(state, "node2", "beta");
    start(state, running("far", [], { node: "beta" }));
    for (const name of ["far", "none"])
      expect(refused(() => start(state, joining(name)))).to.include({
        code: "not_found",
        reason: `node alpha has no container "${name}"`,
      });
    expect(refused(() => start(state, { ...joining("far"), node: "" })).remedy).to.equal("Name that node");
  });

  it("can't have network settings of their own", () => {
    const state = cluster();
    start(state, running("vpn"));
    const target = "container:vpn";
    const ports = running("", [], { ports: [{ target: 80 }] }).ports;
    const table = [
      [joining("vpn", { hostname: "other" }), "task.container.hostname"],
      [joining("vpn", { dns: ["192.0.2.1"] }), "task.container.dns"],
      [joining("vpn", {}, [{ target: "bridge" }, { target }]), "task.networks"],
      [joining("vpn", {}, [{ target, aliases: ["db"] }]), "task.networks"],
      [{ ...joining("vpn"), ports }, "ports"],
    ] as const;
    for (const [request, field] of table) expect(refused(() => start(state, request)).field).to.equal(field);
    const { id } = start(state, { ...joining("vpn"), noStart: true });
    const connect = { network: "bridge", task: id, config: undefined };
    const { remedy } = refused(() => commit(state, (tx) => ops.connectNetwork(tx, ctx, connect)));
    expect(remedy).to.equal("Name that container instead: vpn");
  });

  it("can't change the sysctls of the node through a container on the network host", () => {
    const state = cluster();
    start(state, running("agent", [{ target: "host" }]));
    const request = joining("agent", { sysctls: { "net.ipv4.ip_forward": "1" } });
    expect(refused(() => start(state, request)).field).to.equal("task.container.sysctls");
  });
});
