// What the network policies say about a path. Pure.

import {
  addressesOfTask,
  addressOn,
  type ClusterView,
  commonNetworks,
  isOnHostNetwork,
  partyOfTask,
} from "#diagnosis/paths/model/cluster-view.ts";
import { nodeAt, type Path, pathOf } from "#diagnosis/paths/model/path.ts";
import { contains, familyOf, isAddress, isLoopback } from "#net/model/cidr.ts";
import type { Task } from "#proto/gen/types.ts";
import { withWorkloadAddresses } from "#specs/policy/addresses.ts";
import { type DenialText, denialText } from "#specs/policy/denial.ts";
import { type Connection, type Party, type Verdict, verdictOf } from "#specs/policy/verdict.ts";

export type Ruling = {
  readonly connection: Connection;
  readonly verdict: Verdict;
  readonly backend?: Task | undefined;
};

/** What probes have found out: the address of the target's name, and that of a client outside. */
export type Addresses = { readonly target?: string | undefined; readonly source?: string | undefined };

const rule = (connection: Connection, backend?: Task): Ruling => ({
  connection,
  verdict: verdictOf(connection),
  backend,
});

export const rulingText = ({ services }: ClusterView, { connection, verdict }: Ruling): DenialText =>
  denialText(connection, verdict, (workload) => services.some(({ id }) => id === workload.id));

/** The task's address in the subnet of another address. */
const addressNear = ({ attachments }: Task, other: string | undefined): string | undefined =>
  attachments
    .flatMap(({ ipv4, ipv6 }) => [ipv4, ipv6])
    .find((prefix) => prefix !== "" && other !== undefined && contains(prefix, other))
    ?.split("/")[0];

/** The two ends of a connection to `address`, which is that of the server or its virtual IP. */
export const partiesOf = (
  cluster: ClusterView,
  client: Task,
  server: Task,
  address?: string,
): Pick<Connection, "from" | "to"> => {
  const to = addressNear(server, address) ?? addressOn(server, commonNetworks(cluster, client, server));
  return { from: partyOfTask(cluster, client, addressNear(client, to)), to: partyOfTask(cluster, server, to) };
};

const toBackend = (path: Path, backend: Task, port: number, { target, source }: Addresses): Ruling[] => {
  const { cluster, client, to } = path;
  const server = { to: partyOfTask(cluster, backend), protocol: to.protocol, port };
  const at = (address: string | undefined) => (address ? { address } : {});
  if (client.outside !== undefined) {
    const address = client.outside || source;
    const kind = address && nodeAt(cluster, address) ? "node" : "outside";
    return [rule({ ...server, from: { kind, ...at(address) }, isPublished: path.published !== undefined }, backend)];
  }
  const fromNode = rule({ ...server, from: { kind: "node", ...at(client.node?.status?.addr) } }, backend);
  if (client.task === undefined || isOnHostNetwork(cluster, client.task)) return [fromNode];
  if ((client.task.networkOwner || client.task.id) === backend.id) return [];
  const direct = { ...server, ...partiesOf(cluster, client.task, backend, target) };
  if (commonNetworks(cluster, client.task, backend).length > 0) return [rule(direct, backend)];
  if (path.published === undefined) return [];
  return [rule(withWorkloadAddresses(direct, familyOf(target ?? "")), backend)];
};

const toHost = (path: Path, address: string | undefined): Ruling[] => {
  const { cluster, client, to, end } = path;
  if (client.task === undefined) return [];
  if (
    address === undefined
      ? !to.host.includes(".")
      : isLoopback(address) || addressesOfTask(client.task).includes(address)
  )
    return [];
  // Names such as tasks.web lead into the cluster.
  const owner = cluster.tasks.find((task) => address !== undefined && addressesOfTask(task).includes(address));
  if (owner !== undefined) return toBackend(path, owner, to.port, { target: address });
  const server: Party = {
    kind: end.kind === "node" || (address && nodeAt(cluster, address)) ? "node" : "outside",
    ...(address && { address }),
    dnsNames: end.kind === "node" || isAddress(to.host) ? [] : [to.host],
  };
  return [rule({ from: partyOfTask(cluster, client.task), to: server, protocol: to.protocol, port: to.port })];
};

/** Empty if no policy restricts the path. */
export const rulingsOf = (path: Path, known: Addresses = {}): Ruling[] => {
  const target = [path.host, known.target ?? ""].find(isAddress);
  const { backends: tasks, backendPort: port } = path;
  const rulings =
    path.end.kind === "tasks" || path.published !== undefined
      ? tasks.flatMap((task) => toBackend(path, task, port, { ...known, target }))
      : toHost(path, target);
  return rulings.filter(({ verdict }) => verdict.consents.length > 0);
};

export const isDenied = ({ verdict }: Ruling): boolean => verdict.outcome === "denied";

export const deniesPings = (path: Path): boolean =>
  rulingsOf(pathOf({ ...path, to: { ...path.to, protocol: "icmp", port: 0 } })).some(isDenied);
