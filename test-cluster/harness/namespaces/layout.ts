// The names and addresses of a test cluster. Several clusters can run side by side: each needs a unique name.
// The number is part of its addresses. They exist only in the cluster's namespaces, so two clusters may have the same.
import { join } from "node:path";

export type HostLayout = {
  readonly name: string;
  readonly netns: string;
  /** The name of the link that connects the node to the switch, in the namespace of the switch. */
  readonly port: string;
  readonly ipv4: string;
  readonly ipv6: string;
  readonly dir: string;
  /** The parent cgroup of the node's processes (`<cgroup>/host`) and containers (`<cgroup>/containers`). */
  readonly cgroup: string;
};

export type NodeLayout = HostLayout & { readonly socket: string };

export type ClusterLayout = {
  readonly name: string;
  readonly dir: string;
  readonly switchNetns: string;
  readonly cgroup: string;
  readonly nodes: readonly NodeLayout[];
  /** These hosts only exist once an etcd was started beside the cluster. */
  readonly etcdHosts: readonly HostLayout[];
};

export const CLUSTERS_FOLDER = "/var/lib/tswarm-test";
/** The addresses of etcd's members follow this one. */
const ETCD_ADDRESSES = 230;

export const endpointOf = ({ ipv4, ipv6 }: HostLayout, family: 4 | 6, port: number): string =>
  family === 4 ? `${ipv4}:${port}` : `[${ipv6}]:${port}`;

/** `number` (1 to 254) determines the node networks: 192.168.<number>.0/24 and fd77:<number>::/64. */
export const layout = (name: string, number: number, count: number): ClusterLayout => {
  const dir = join(CLUSTERS_FOLDER, name);
  const cgroup = `tswarm-${name}`;
  const hostLayout = (host: string, address: number): HostLayout => ({
    name: host,
    netns: `${name}-${host}`,
    port: `port${address}`,
    ipv4: `192.168.${number}.${address}`,
    ipv6: `fd77:${number}::${address}`,
    dir: join(dir, host),
    cgroup: `${cgroup}/${host}`,
  });
  return {
    name,
    dir,
    switchNetns: `${name}-switch`,
    cgroup,
    nodes: Array.from({ length: count }, (_, i) => {
      const host = hostLayout(`node${i + 1}`, i + 1);
      return { ...host, socket: join(host.dir, "run/tswarm.sock") };
    }),
    etcdHosts: [1, 2, 3].map((n) => hostLayout(`etcd${n}`, ETCD_ADDRESSES + n)),
  };
};
