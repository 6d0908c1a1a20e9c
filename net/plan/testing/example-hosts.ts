// Example hosts and what an operator should know about each. docs/reference/plans.md is generated from them, and a test
// checks that the page is up to date.

import type { HostNetwork, HostNetworks, LanSettings, MeshMember } from "#net/model/host-networks.ts";
import type { Limits } from "#net/plan/plan-host.ts";
import {
  attach,
  bridgeNetwork,
  container,
  host,
  macOf,
  NODE,
  OTHER_VTEP,
  overlayNetwork,
  remote,
  virtualService,
} from "#net/plan/testing/testdata.ts";

export type Example = {
  readonly title: string;
  /** Markdown. */
  readonly about: string;
  readonly desired: HostNetworks;
  readonly limits?: Limits;
};

const app = overlayNetwork(1);
const both = virtualService(app, "web", 100, [2]);
const web = { ...both, backends: [...both.backends, { ipv4: "10.1.0.9", ipv6: "" }] };
const idle = { ...virtualService(app, "idle", 101), ipv6: "" };
const overlay = { ...app, services: [web, idle] };
const internal = overlayNetwork(2, { internal: true, options: { "com.docker.network.driver.mtu": "1400" } });
const bridge = bridgeNetwork(1);
const routed: HostNetwork = {
  ...bridge,
  subnets: [...bridge.subnets, { subnet: "2001:db8:1::/64", gateway: "2001:db8:1::1" }],
  options: { "com.docker.network.bridge.gateway_mode_ipv6": "routed" },
};
const quiet = bridgeNetwork(2, { internal: true, options: { "com.docker.network.bridge.enable_icc": "false" } });

const member = (n: number, vtep: string): MeshMember => ({
  ipv4: `10.3.0.${n}`,
  ipv6: `fd00:3::${n}`,
  mac: macOf(n),
  vtep,
});
const mesh = {
  ...overlayNetwork(3),
  mesh: { self: member(200, NODE.vtep), others: [member(201, OTHER_VTEP)] },
};
const addresses = (n: number) => ({ ipv4: `10.3.0.${n}`, ipv6: `fd00:3::${n}` });

const lan: HostNetwork = {
  ...bridgeNetwork(5),
  driver: "macvlan",
  parent: "uplink",
  options: { "host-access": "true" },
};
const ipvlan = (mode: string): HostNetwork => ({
  ...lan,
  driver: "ipvlan",
  options: { ipvlan_mode: mode, ipvlan_flag: "private" },
});

const leased: LanSettings = {
  routes: [
    { destination: "0.0.0.0/0", via: "172.20.5.1" },
    { destination: "10.9.0.0/16", via: "172.20.5.9" },
  ],
  mtuBytes: 1400,
  hasIpv6: true,
  lost: ["172.20.5.3/24"],
};

export const EXAMPLES: readonly Example[] = [
  {
    title: "none",
    about: `The container's namespace has only \`lo\` with 127.0.0.1. IPv6 is disabled, because the container has no IPv6
address. The namespaces of all other containers begin in the same way.`,
    desired: host({ containers: [container("t1")] }),
  },
  {
    title: "host",
    about: `The container runs in the host's namespace, and nothing is created for it.`,
    desired: host({ containers: [{ taskId: "t1", netns: "", attachments: [] }] }),
  },
  {
    title: "bridge",
    about: `Each network has one bridge in the host's namespace, with the gateway's address. Each attachment is a veth pair.
The rules:

- Nothing is forwarded between networks (\`between\`), or into and out of an internal one. From outside only
  published ports are open (\`forward\`).
- Packets that leave the host get its address (\`postrouting\`).
- Containers can't connect to managers or to the data path port of any node (\`forward\`, \`input\`).
- Containers can send only with their own MAC and addresses (\`table bridge tswarm\`). The bridge has static
  entries and learns nothing.

Here \`t1\` is on two bridges. The second one has \`--internal\` and \`icc=false\`, so its port is \`isolated\`: the
container can connect only to the bridge itself, and has no default route over it. In a container with several
networks, answers leave over the bridge that the request came from (table 1000), because ports may be published
there.`,
    desired: host({
      networks: [bridge, quiet],
      containers: [container("t1", attach(bridge, 2), attach(quiet, 2, "eth1"))],
    }),
  },
  {
    title: "bridge, IPv6 routed",
    about: `With \`gateway-mode-ipv6=routed\` containers keep their IPv6 addresses outside of the host, so the surrounding
network needs a route to the subnet. Nothing is translated. From outside, containers answer to ping and on their
published ports, at their own address (here 80/tcp).`,
    desired: host({
      networks: [routed],
      containers: [container("t1", { ...attach(routed, 2), ipv6: "2001:db8:1::2/64" })],
      published: [
        {
          protocol: "tcp",
          port: 8080,
          hostIp: "",
          target: 80,
          backends: [{ ipv4: "172.20.1.2", ipv6: "2001:db8:1::2" }],
        },
      ],
    }),
  },
  {
    title: "default bridge",
    about: `The network \`bridge\` has the link \`ts0\`. Everything else is as above.`,
    desired: host({
      networks: [{ ...bridge, name: "bridge" }],
      containers: [container("t1", attach(bridge, 2))],
    }),
  },
  {
    title: "overlay",
    about: `Each overlay has a namespace \`o-<VNI>\` with a bridge, the VXLAN device and the outer ends of the veths. The
cluster state says on which node a remote container is (\`neigh\`, \`fdb\`), so nothing is learned or flooded. The
gateway has the same address and MAC on every node. The MTU is 50 bytes less than that of the path to the peers.

Outgoing packets take the veth pair \`up0\` – \`tse…\`, whose addresses are used only on this host. They are
translated to such an address, and then to the host's address.

Virtual IPs are translated in the container's own namespace to the address of a running task. \`web\` has two
backends for IPv4 and one for IPv6. Connections to a service without backends (\`idle\`) are refused at once.`,
    desired: host({
      networks: [overlay],
      containers: [container("t1", attach(overlay, 2))],
      remotes: [remote(overlay, 9)],
    }),
  },
  {
    title: "internal overlay",
    about: `It has no \`up0\`, no default route, and no rules except those for senders. This one has \`mtu=1400\`.`,
    desired: host({ networks: [internal], containers: [container("t1", attach(internal, 2))] }),
  },
  {
    title: "encrypted overlay",
    about: `Packets between nodes are encrypted with ESP (\`encrypted=aes-gcm-128\`). The VXLAN device has its own UDP port,
4790, so the IPsec policies can select its packets. Everything else on this port is dropped (\`block\`). The policies
exist before the VXLAN device, and outlive it. The MTU is 84 bytes less than that of the path to the peers.

The states contain the keys, which are not shown. To see the rest, run \`ip xfrm state list nokeys\` and
\`ip xfrm policy\`.`,
    desired: host({
      networks: [{ ...internal, options: { encrypted: "aes-gcm-128" } }],
      containers: [container("t1", attach(internal, 2))],
      remotes: [remote(internal, 9)],
      encrypted: [
        {
          vtep: OTHER_VTEP,
          cipher: "aes-gcm-128",
          inbound: [{ spi: 0x5e1f0001, keyAndSalt: new Uint8Array(20) }],
          outbound: { spi: 0x5e1f0002, keyAndSalt: new Uint8Array(20) },
        },
      ],
    }),
  },
  {
    title: "overlay that replicates multicast",
    about: `With \`replicate=multicast\` the sending node copies multicast packets to each node that has a container on the
network.`,
    desired: host({
      networks: [{ ...internal, options: { replicate: "multicast" } }],
      containers: [container("t1", attach(internal, 2))],
      remotes: [remote(internal, 8), remote(internal, 9, "192.0.2.3")],
    }),
  },
  {
    title: "overlay with more containers than a bridge has ports",
    about: `There are further bridges, each joined to \`br0\` by a veth pair. A bridge gets 1,000 containers, in this example
2.`,
    desired: host({
      networks: [internal],
      containers: [2, 3, 4].map((n) => container(`t${n}`, attach(internal, n))),
    }),
    limits: { portsPerBridge: 2 },
  },
  {
    title: "published ports",
    about: `The host translates a connection to a published port to a backend, and keeps the source address (\`published\` and
the chains that it refers to). 8080/tcp has one backend here and one on another node. 53/udp is open on one
address only. 8090/tcp is in mode \`host\`, for a container on a bridge.

Backends on other nodes are reached over the ingress network. Each node has an address on it, and there is a
route to each remote container by its node. Only the node that accepted a connection can translate the answers,
so they have to return there. The backend's node recognises it by its MAC, and stores it in the connection's
mark. Marked answers take one route (\`rule … fwmark\`), and get that MAC in the chain \`way_back\`.`,
    desired: host({
      networks: [mesh, bridge],
      containers: [container("t1", attach(mesh, 2)), container("t2", attach(bridge, 2))],
      remotes: [remote(mesh, 9)],
      published: [
        { protocol: "tcp", port: 8080, hostIp: "", target: 80, backends: [addresses(2), addresses(9)] },
        { protocol: "udp", port: 53, hostIp: "192.0.2.1", target: 53, backends: [addresses(9)] },
        { protocol: "tcp", port: 8090, hostIp: "", target: 80, backends: [{ ipv4: "172.20.1.2", ipv6: "" }] },
      ],
    }),
  },
  {
    title: "macvlan",
    about: `The container has its own link on top of the host's, and the gateway is a router of the surrounding network. The
kernel passes nothing between a parent and the macvlans on it. With \`host-access=true\` the host therefore gets a
macvlan too (\`tsm…\`), and has routes to its containers over it.`,
    desired: host({ networks: [lan], containers: [container("t1", attach(lan, 2))] }),
  },
  {
    title: "macvlan with addresses of the LAN",
    about: `With the IPAM driver \`dhcp\` a DHCP server has given the container its address, routes and MTU. The kernel
configures IPv6 from router advertisements. An address that the container had before is removed.`,
    desired: host({
      networks: [{ ...lan, subnets: [], options: {} }],
      containers: [container("t1", { ...attach(lan, 2), ipv6: "", lan: leased })],
    }),
  },
  {
    title: "macvlan on a VLAN, passthru",
    about: `The parent \`uplink.50\` is created if the host does not have it. In mode \`passthru\` the container has the
parent's MAC.`,
    desired: host({
      networks: [{ ...lan, parent: "uplink.50", options: { macvlan_mode: "passthru" } }],
      containers: [container("t1", attach(lan, 2))],
    }),
  },
  {
    title: "ipvlan l2",
    about: `As macvlan, but all containers have the parent's MAC.`,
    desired: host({ networks: [ipvlan("l2")], containers: [container("t1", { ...attach(lan, 2), mac: "" })] }),
  },
  {
    title: "ipvlan l3s",
    about: `The parent routes packets. So the default route has no gateway, and the surrounding network needs a route to the
subnet.`,
    desired: host({ networks: [ipvlan("l3s")], containers: [container("t1", { ...attach(lan, 2), mac: "" })] }),
  },
];
