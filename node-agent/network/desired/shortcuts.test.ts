import { expect } from "chai";
import { emptyView } from "#node-agent/cluster/session/view.ts";
import { PublishedService, ServiceEndpoint } from "#proto/gen/dispatcher.ts";
import { Workload } from "#proto/gen/policy.ts";
import { AddressOwner, PortOwner } from "#proto/gen/policy_view.ts";
import { Network, Task } from "#proto/gen/types.ts";
import { desiredShortcuts } from "./shortcuts.ts";

const mapOf = <T>(items: T[], key?: keyof T) => new Map(items.map((item, i) => [key ? item[key] : i, item])) as never;
const SUBNETS = { overlay: "10.1.0", bridge: "10.2.0" };

/** The client is on node 1. The service db has a task on each of two nodes, on both networks. */
const shortcuts = ({
  on = ["overlay"],
  hostIp = "",
  inMesh = true,
  hostPortOn = 0,
  options = {},
  db = { allowFrom: {} } as object,
  client = {},
  floating = [] as string[],
  loadBalancing = "",
}): string[] => {
  const ports = [{ published: 8080, target: 80, hostIp }];
  const networks = Object.entries(SUBNETS);
  const backends = [{ taskId: "db1" }, { taskId: "db2" }];
  const view = {
    ...emptyView,
    floating: mapOf([{ addresses: floating }]),
    tasks: mapOf([Task.fromPartial({ id: "client", attachments: on.map((networkId) => ({ networkId })) })], "id"),
    networks: mapOf(
      networks.map(([id, net]) =>
        Network.fromPartial({ id, spec: { driver: id, options }, subnets: [{ gateway: `${net}.254` }] }),
      ),
      "id",
    ),
    guarded: mapOf(
      networks.map(([networkId]) => ({ networkId })),
      "networkId",
    ),
    nodes: mapOf(
      [1, 2].map((n) => ({ nodeId: `n${n}`, addresses: [`192.0.2.${n}`, "172.17.0.1"] })),
      "nodeId",
    ),
    workloads: mapOf(
      Object.entries({ db, client }).map(([id, policy]) => Workload.fromPartial({ id, policy })),
      "id",
    ),
    services: mapOf(
      networks.map(([networkId]) =>
        ServiceEndpoint.fromPartial({ networkId, serviceId: "db", backends, loadBalancing }),
      ),
    ),
    owners: mapOf(
      networks.flatMap(([networkId, net]) =>
        [1, 2].map((n) =>
          AddressOwner.fromPartial({ networkId, taskId: `db${n}`, nodeId: `n${n}`, ipv4: `${net}.${n}` }),
        ),
      ),
    ),
    published: mapOf(inMesh ? [PublishedService.fromPartial({ serviceId: "db", ports })] : []),
    portOwners: mapOf(
      hostPortOn
        ? [PortOwner.fromPartial({ taskId: `db${hostPortOn}`, nodeId: `n${hostPortOn}`, workloadId: "db", ports })]
        : [],
    ),
  };
  return desiredShortcuts(view, "n1").flatMap((group) =>
    group.ports.map((port) => `${port.addresses} > ${port.backends} ${port.balancing?.mode ?? ""}`.trim()),
  );
};

const OWN = "10.2.0.254,172.17.0.1,192.0.2.1";
const TO_ALL = `${OWN},192.0.2.2 > 10.1.0.1,10.1.0.2`;
const NO_ICC = { "com.docker.network.bridge.enable_icc": "false" };

describe("shortcuts to published ports", () => {
  const cases: [string, Parameters<typeof shortcuts>[0], string[]][] = [
    ["lead from all addresses of nodes to all tasks", {}, [TO_ALL]],
    ["don't exist between two ends without policy", { db: {} }, []],
    ["exist for a client with allow_to", { db: {}, client: { allowTo: {} } }, [TO_ALL]],
    ["have the load balancing of their service", { loadBalancing: "client-ip" }, [`${TO_ALL} client-ip`]],
    ["lead from a floating address", { floating: ["192.0.2.50"] }, [TO_ALL.replace(" >", ",192.0.2.50 >")]],
    ["need a common network", { on: [] }, []],
    ["prefer an overlay", { on: ["bridge", "overlay"] }, [TO_ALL]],
    ["lead to local tasks on a bridge", { on: ["bridge"] }, [`${OWN},192.0.2.2 > 10.2.0.1`]],
    ["avoid a bridge that isolates containers", { on: ["bridge"], options: NO_ICC }, []],
    ["keep to the port's address", { hostIp: "192.0.2.2" }, ["192.0.2.2 > 10.1.0.1,10.1.0.2"]],
    ["leave the container's loopback alone", { hostIp: "127.0.0.1" }, []],
    ["in mode host lead from one node to its task", { inMesh: false, hostPortOn: 2 }, ["192.0.2.2 > 10.1.0.2"]],
    ["don't lead to the bridge of another node", { inMesh: false, hostPortOn: 2, on: ["bridge"] }, []],
    ["prefer a task's port to the mesh", { hostPortOn: 2 }, ["192.0.2.2 > 10.1.0.2", `${OWN} > 10.1.0.1,10.1.0.2`]],
  ];
  for (const [title, given, expected] of cases) it(title, () => expect(shortcuts(given)).to.deep.equal(expected));
});
