import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import * as ops from "#control-plane/operations/index.ts";
import {
  cluster,
  commit,
  create,
  ctx,
  named,
  network,
  pass,
  service,
} from "#control-plane/operations/testing/network-fixture.ts";
import type { Tx } from "#control-plane/state/types.ts";
import { EndpointMode, type NetworkSpec, Task, UpdateOrder } from "#proto/gen/types.ts";

describe("refused for networks", () => {
  const state = cluster();
  const options = { parent: "eth0" };
  create(state, network("net2", { options: { vxlanid: "5000" }, ipam: [{ subnet: "10.78.0.0/24" }] }));
  create(state, network("lab", { driver: "bridge", options: { "bridge-name": "br-lab" } }));
  create(state, network("tpl", { configOnly: true, driver: "bridge", options: { icc: "0" } }));
  create(state, network("lan", { driver: "macvlan", options, ipamDriver: "dhcp" }));
  const db = commit(state, (tx) =>
    ops.createService(tx, ctx, {
      spec: service("db", [{ target: "back", ipv4: ["10.77.0.50"], mac: "02:00:00:00:00:01" }]),
    }),
  );
  commit(state, (tx) =>
    ops.createService(tx, ctx, { spec: service("vip", [{ target: "back" }], { endpointMode: EndpointMode.VIP }) }),
  );
  commit(state, (tx) =>
    tx.put(
      "task",
      Task.fromPartial({
        id: "t1",
        name: "web.1",
        nodeId: "node1",
        spec: { networks: [{ target: named(state, "back").id }] },
      }),
    ),
  );
  pass(state);
  const make = (spec: NetworkSpec) => (tx: Tx) => ops.createNetwork(tx, ctx, { spec });
  const change = (ref: string, more: Partial<NetworkSpec>, version?: number) => (tx: Tx) => {
    const { spec, meta } = named(state, ref);
    return ops.updateNetwork(tx, ctx, { id: ref, version: version ?? meta!.version, spec: { ...spec!, ...more } });
  };
  const add = (subnet: string) => network("", { ipam: [{ subnet }] }).ipam;
  const attach =
    (name: string, config: object, more: object = {}) =>
    (tx: Tx) =>
      ops.createService(tx, ctx, { spec: service(name, [{ target: "back", ...config }], more) });

  const cases: [what: string, code: string, field: string, text: RegExp, write: (tx: Tx) => unknown][] = [
    [
      "an option of another driver",
      "invalid",
      "options.parent",
      /driver overlay has no such option.*Known are/,
      make(network("n", { options })),
    ],
    [
      "macvlan without a parent",
      "invalid",
      "options.parent",
      /needs the interface.*parent=eth0/,
      make(network("n", { driver: "macvlan" })),
    ],
    [
      "an MTU too small for IPv6",
      "invalid",
      "options.com.docker.network.driver.mtu",
      /IPv6 needs an MTU of 1280/,
      make(network("n", { ipv6: true, options: { mtu: "1000" } })),
    ],
    [
      "the driver none",
      "invalid",
      "driver",
      /exactly one.*overlay, macvlan or ipvlan/,
      make(network("n", { driver: "none" })),
    ],
    [
      "options of the IPAM",
      "invalid",
      "ipamOptions.speed",
      /no options/,
      make(network("n", { ipamOptions: { speed: "1" } })),
    ],
    [
      "an unknown IPAM driver",
      "invalid",
      "ipamDriver",
      /there is no IPAM driver "infoblox".*Use dhcp/,
      make(network("n", { driver: "macvlan", options, ipamDriver: "infoblox" })),
    ],
    [
      "addresses of the LAN on an overlay",
      "invalid",
      "ipamDriver",
      /driver overlay are not on the LAN.*--driver macvlan/,
      make(network("n", { ipamDriver: "dhcp" })),
    ],
    [
      "addresses of the LAN without broadcasts",
      "invalid",
      "ipamDriver",
      /mode l3 .*ipvlan_mode=l2/,
      make(network("n", { driver: "ipvlan", options: { ...options, ipvlan_mode: "l3" }, ipamDriver: "dhcp" })),
    ],
    [
      "a subnet and addresses of the LAN",
      "invalid",
      "ipam",
      /the LAN determines subnet and gateway/,
      make(network("n", { driver: "macvlan", options, ipamDriver: "dhcp", ipam: [{ subnet: "10.90.0.0/24" }] })),
    ],
    [
      "a pinned address of the LAN",
      "invalid",
      "task.networks[0].ipv4",
      /come from the LAN.*reserve the address/,
      attach("n", { target: "lan", ipv4: ["192.0.2.7"] }),
    ],
    [
      "overlapping subnets of one network",
      "invalid",
      "ipam[1].subnet",
      /10\.90\.0\.0\/25 overlaps 10\.90\.0\.0\/24/,
      make(network("n", { ipam: [{ subnet: "10.90.0.0/24" }, { subnet: "10.90.0.0/25" }] })),
    ],
    [
      "the gateway as a reserved address",
      "invalid",
      "ipam[0].reserved.x",
      /is already the gateway/,
      make(network("n", { ipam: [{ subnet: "10.90.0.0/24", gateway: "10.90.0.9", reserved: { x: "10.90.0.9" } }] })),
    ],
    [
      "one reserved address twice",
      "invalid",
      "ipam[0].reserved.y",
      /reserved as x/,
      make(network("n", { ipam: [{ subnet: "10.90.0.0/24", reserved: { x: "10.90.0.9", y: "10.90.0.9" } }] })),
    ],
    [
      "the broadcast address as gateway",
      "invalid",
      "ipam[0].gateway",
      /not a host address/,
      make(network("n", { ipam: [{ subnet: "10.90.0.0/24", gateway: "10.90.0.255" }] })),
    ],
    [
      "the addresses reserved for transit links",
      "conflict",
      "ipam[0].subnet",
      /249\.116\.0\.0\/16 of tswarm itself/,
      make(network("n", { ipam: [{ subnet: "249.116.7.0/24" }] })),
    ],
    [
      "a subnet of workload addresses",
      "conflict",
      "ipam[0].subnet",
      /244\.0\.0\.0\/6 of tswarm itself/,
      make(network("n", { ipam: [{ subnet: "245.1.0.0/24" }] })),
    ],
    [
      "a subnet of another network",
      "conflict",
      "ipam[0].subnet",
      /overlaps 10\.77\.0\.0\/24 of network back/,
      make(network("n", { ipam: [{ subnet: "10.77.0.128/25" }] })),
    ],
    [
      "a subnet that a node has a route to",
      "conflict",
      "ipam[0].subnet",
      /192\.0\.2\.0\/24 of a route of node alpha/,
      make(network("n", { ipam: [{ subnet: "192.0.2.0/25" }] })),
    ],
    [
      "a routed ipvlan on the subnet of a node",
      "conflict",
      "ipam[0].subnet",
      /route of node alpha/,
      make(
        network("n", {
          driver: "ipvlan",
          options: { ...options, ipvlan_mode: "l3" },
          ipam: [{ subnet: "192.0.2.0/24" }],
        }),
      ),
    ],
    [
      "a duplicate VNI",
      "conflict",
      "options.vxlanid",
      /network net2 has the VNI 5000/,
      make(network("n", { options: { vxlanid: "5000" } })),
    ],
    [
      "a duplicate bridge name",
      "conflict",
      "options.bridge-name",
      /bridge of network lab is already named br-lab/,
      make(network("n", { driver: "bridge", options: { "bridge-name": "br-lab" } })),
    ],
    [
      "a second ingress network",
      "conflict",
      "ingress",
      /network ingress is the cluster's/,
      make(network("n", { ingress: true })),
    ],
    [
      "an attachable ingress network",
      "invalid",
      "attachable",
      /Leave out --attachable/,
      make(network("n", { ingress: true, attachable: true })),
    ],
    [
      "an internal ingress network",
      "invalid",
      "internal",
      /Leave out --internal/,
      make(network("n", { ingress: true, internal: true })),
    ],
    [
      "an ingress network that is a bridge",
      "invalid",
      "ingress",
      /must connect all nodes/,
      make(network("n", { ingress: true, driver: "bridge" })),
    ],
    [
      "an internal config-only network",
      "invalid",
      "internal",
      /can't be set for a config-only network/,
      make(network("n", { configOnly: true, internal: true })),
    ],
    [
      "a config-only network from another one",
      "invalid",
      "configFrom",
      /can't use another one/,
      make(network("n", { configOnly: true, configFrom: "tpl" })),
    ],
    [
      "a missing config-only network",
      "not_found",
      "configFrom",
      /no network "nope"/,
      make(network("n", { configFrom: "nope" })),
    ],
    [
      "configuration from an ordinary network",
      "invalid",
      "configFrom",
      /not a config-only network/,
      make(network("n", { configFrom: "back" })),
    ],
    [
      "subnets besides a config-only network",
      "invalid",
      "ipam",
      /set by the config-only network tpl/,
      make(network("n", { configFrom: "tpl", ipam: [{ subnet: "10.90.0.0/24" }] })),
    ],
    [
      "options besides a config-only network",
      "invalid",
      "options",
      /set by the config-only/,
      make(network("n", { configFrom: "tpl", options: { mtu: "1400" } })),
    ],
    [
      "IPv6 besides a config-only network",
      "invalid",
      "ipv6",
      /set by the config-only/,
      make(network("n", { configFrom: "tpl", ipv6: true })),
    ],
    [
      "another driver than that of the config-only network",
      "invalid",
      "driver",
      /for driver bridge/,
      make(network("n", { configFrom: "tpl", driver: "overlay" })),
    ],
    [
      "a service on a config-only network",
      "invalid",
      "task.networks[0]",
      /is config-only: nothing can be attached/,
      attach("a", { target: "tpl" }),
    ],
    ["a change of options", "invalid", "options", /can't be changed/, change("back", { options: { mtu: "1400" } })],
    ["a change of the driver", "invalid", "driver", /can't be changed/, change("back", { driver: "bridge" })],
    [
      "a new name",
      "invalid",
      "annotations.name",
      /renamed/,
      change("back", { annotations: { name: "other", labels: {} } }),
    ],
    [
      "a removed subnet",
      "invalid",
      "ipam[0]",
      /10\.77\.0\.0\/24 can't be changed or removed/,
      change("back", { ipam: [] }),
    ],
    [
      "an added subnet of a disabled address family",
      "invalid",
      "ipam[1].subnet",
      /IPv6 is disabled/,
      change("back", { ipam: [...named(state, "back").spec!.ipam, ...add("fd00:9::/64")] }),
    ],
    [
      "an added subnet that is taken",
      "conflict",
      "ipam[1].subnet",
      /network net2/,
      change("back", { ipam: [...named(state, "back").spec!.ipam, ...add("10.78.0.0/16")] }),
    ],
    ["a change from an old version", "stale_version", "version", /Read it again/, change("back", {}, 1)],
    [
      "a change of a predefined network",
      "conflict",
      "network",
      /predefined and can't be changed/,
      change("bridge", {}),
    ],
    [
      "an unknown filter of prune",
      "invalid",
      "filter name",
      /label, label!, until/,
      (tx) => ops.pruneNetworks(tx, ctx, { filters: [{ key: "name", values: ["a"] }] }),
    ],
    [
      "an invalid time for prune",
      "invalid",
      "filter until",
      /milliseconds/,
      (tx) => ops.pruneNetworks(tx, ctx, { filters: [{ key: "until", values: ["1h"] }] }),
    ],
    [
      "a pinned address of another service",
      "conflict",
      "task.networks[0].ipv4",
      /service db pins 10\.77\.0\.50/,
      attach("a", { ipv4: ["10.77.0.50"] }),
    ],
    [
      "a pinned virtual address",
      "conflict",
      "task.networks[0].ipv4",
      /held by the virtual address of service vip/,
      attach("a", { ipv4: ["10.77.0.2"] }),
    ],
    [
      "a pinned address of a task",
      "conflict",
      "task.networks[0].ipv4",
      /held by task web\.1 on node alpha.*10\.77\.0\.0\/24/,
      attach("a", { ipv4: ["10.77.0.3"] }),
    ],
    ["a pinned gateway", "conflict", "task.networks[0].ipv4", /gateway/, attach("a", { ipv4: ["10.77.0.1"] })],
    [
      "a pinned MAC of another service",
      "conflict",
      "task.networks[0].mac",
      /service db has 02:00:00:00:00:01/,
      attach("a", { mac: "02:00:00:00:00:01" }),
    ],
    [
      "a pinned MAC of a task",
      "conflict",
      "task.networks[0].mac",
      /task web\.1 has/,
      attach("a", { mac: "02:42:0a:4d:00:03" }),
    ],
    [
      "pinned addresses with start-first",
      "invalid",
      "update.order",
      /stop-first/,
      attach("a", { ipv4: ["10.77.0.60"] }, { update: { order: UpdateOrder.START_FIRST } }),
    ],
    [
      "a pinned address that a task of another slot of the service has",
      "conflict",
      "task.networks[0].ipv4",
      /held by task web\.1/,
      (tx) =>
        ops.updateService(tx, ctx, {
          id: db.id,
          version: state.get("service", db.id)!.meta!.version,
          rollback: false,
          spec: service("db", [{ target: "back", ipv4: ["10.77.0.3"] }]),
        }),
    ],
  ];
  for (const [what, code, field, text, write] of cases)
    it(`is ${what}, with field, reason and remedy, and without changes`, () => {
      const before = state.index;
      const tx = state.begin();
      let error: unknown;
      try {
        write(tx);
      } catch (thrown) {
        error = thrown;
      }
      expect(error).to.be.instanceOf(TswarmError);
      const refused = error as TswarmError;
      expect(refused.code, refused.message).to.equal(code);
      expect(refused.issues.map((i) => i.field)).to.include(field);
      for (const issue of refused.issues) expect(issue.reason && issue.remedy).not.to.equal("");
      expect(refused.message).to.match(text);
      expect(tx.changes()).to.deep.equal([]);
      expect(state.index).to.equal(before);
    });
});
