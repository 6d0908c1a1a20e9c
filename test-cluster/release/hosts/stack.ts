// The services of the grid. Each node has four, which all run the image `web` and answer with the name of their service.
import { BACK_END_LINK } from "#test-cluster/release/hosts/outside.ts";

export const STACK = "grid";
export const WEB_PORT = 80;

/** Servers publish ports, and clients don't. So the overlay's server leaves by the ingress network, and its client does not. */
export const ROLES = ["overlay-server", "overlay-client", "bridge-server", "bridge-client"] as const;
export type Role = (typeof ROLES)[number];

export const serviceOf = (node: string, role: Role): string => `${role}-${node}`;

export const PORTS = {
  "ingress port": { role: "overlay-server", mode: "ingress" },
  "host port on an overlay": { role: "overlay-server", mode: "host" },
  "host port on a bridge": { role: "bridge-server", mode: "host" },
  "ingress port on 127.0.0.1": { role: "overlay-server", mode: "ingress", address: "127.0.0.1" },
  "host port on 127.0.0.1": { role: "bridge-server", mode: "host", address: "127.0.0.1" },
  "ingress port on eth1": { role: "overlay-server", mode: "ingress", address: BACK_END_LINK[4] },
  "host port on eth1": { role: "bridge-server", mode: "host", address: BACK_END_LINK[4] },
} as const satisfies Record<string, { role: Role; mode: "ingress" | "host"; address?: string }>;
export type PortName = keyof typeof PORTS;

export const publishedPort = (node: string, port: PortName): number =>
  8000 + 10 * Number(node.replace("node", "")) + Object.keys(PORTS).indexOf(port);

const portsOf = (node: string, role: Role): object[] =>
  Object.entries(PORTS)
    .filter(([, port]) => port.role === role)
    .flatMap(([name, port]) =>
      ["tcp", "udp"].map((protocol) => ({
        target: WEB_PORT,
        published: publishedPort(node, name as PortName),
        protocol,
        mode: port.mode,
        host_ip: "address" in port ? port.address : undefined,
      })),
    );

// nginx ends if it is told to listen on IPv6 and the kernel has none.
const WEB = "[ -e /proc/net/if_inet6 ] || sed -i /::/d /etc/nginx/nginx.conf; exec nginx -e stderr -g 'daemon off;'";

type StackNode = { readonly name: string; readonly hasIpv6: boolean };

export const overlayHasIpv6 = (nodes: readonly StackNode[]): boolean => nodes.every(({ hasIpv6 }) => hasIpv6);

/** Returns the stack file as JSON. No network asks for IPv6 on a node that lacks it. */
export const gridStack = (nodes: readonly StackNode[]): string => {
  const service = (node: string, role: Role): object => ({
    image: "localhost/web:1",
    command: ["sh", "-c", WEB],
    hostname: serviceOf(node, role),
    networks: [role.startsWith("overlay") ? "overlay" : node],
    ports: portsOf(node, role),
    deploy: { placement: { constraints: [`node.hostname==${node}`] } },
  });
  return JSON.stringify({
    networks: {
      overlay: { driver: "overlay", enable_ipv6: overlayHasIpv6(nodes) },
      ...Object.fromEntries(nodes.map(({ name, hasIpv6 }) => [name, { driver: "bridge", enable_ipv6: hasIpv6 }])),
    },
    services: Object.fromEntries(
      nodes.flatMap(({ name }) => ROLES.map((role) => [serviceOf(name, role), service(name, role)])),
    ),
  });
};
