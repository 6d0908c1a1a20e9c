import type { HostNetworks, MeshMember } from "#net/model/host-networks.ts";
import { attach, container, host, macOf, overlayNetwork } from "#net/plan/testing/testdata.ts";

const member = (n: number): MeshMember => ({ ipv4: `10.1.0.${n}`, ipv6: "", mac: macOf(n), vtep: `192.0.2.${n}` });

/** A host with a restricted port on the ingress network. The other nodes have the numbers from 10 on. */
export const meshHost = (otherNodes: number): HostNetworks => {
  const others = Array.from({ length: otherNodes }, (_, i) => member(10 + i));
  const network = { ...overlayNetwork(1), mesh: { self: member(3), others } };
  const addresses = ["192.0.2.1", ...others.map(({ vtep }) => vtep)];
  const port = { protocol: "tcp", port: 8080, hostIp: "", target: 80 } as const;
  return host({
    networks: [network],
    containers: [container("t1", attach(network, 2))],
    published: [{ ...port, backends: [{ ipv4: "10.1.0.2", ipv6: "" }] }],
    shortcuts: [{ taskIds: ["t1"], ports: [{ ...port, addresses, backends: ["10.1.0.2"] }] }],
    restricted: {
      ports: [{ ...port, addresses, isLocal: true, deniedTo: [], backendKey: "t1:80" }],
      relays: others.map(({ vtep, ipv4 }) => ({ address: vtep, via: ipv4 })),
      workloads: {},
    },
  });
};
