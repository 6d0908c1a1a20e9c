// Finds the connection that policies judge when a user names a client and a target. Pure.
import { renameFields, TswarmError } from "#base/errors.ts";
import { addressesOfTask, networksOfTask, partyOfTask } from "#diagnosis/paths/model/cluster-view.ts";
import { type End, findClient, findEnd } from "#diagnosis/paths/model/ends.ts";
import { behindPublishedPort, type PolicyCluster, partyAt, proxyParty } from "#diagnosis/policy/connections.ts";
import { familyOf, isAddress } from "#net/model/cidr.ts";
import type { Task } from "#proto/gen/types.ts";
import { stackOf } from "#proto/model/object-names.ts";
import { PROXY_PEER } from "#proto/model/route.ts";
import { hasEnded } from "#proto/model/task.ts";
import type { Target } from "#specs/network/target.ts";
import { withWorkloadAddresses } from "#specs/policy/addresses.ts";
import type { Connection, Party } from "#specs/policy/verdict.ts";

/** A single word must name something in the cluster, so that a typing error is not taken for a host outside. */
const endOf = (cluster: PolicyCluster, field: string, name: string, stack: string): End => {
  if (name === "outside") return { kind: "outside", name: "" };
  if (["nodes", PROXY_PEER].includes(name) && cluster.nodes[0] !== undefined)
    return { kind: "node", name, node: cluster.nodes[0] };
  const [, address = ""] = /^outside:\[?(.*?)\]?$/.exec(name) ?? [];
  if (isAddress(address)) return { kind: "outside", name: address };
  if (isAddress(name) || (field === "to" && name.includes("."))) return findEnd(cluster, name, stack);
  try {
    return findClient(cluster, name, stack);
  } catch (error) {
    throw renameFields(TswarmError.from(error), () => field);
  }
};

const taskOf = (end: End): Task | undefined =>
  end.kind === "tasks" ? end.tasks.find((task) => !hasEnded(task)) : undefined;

/** A CIDR is compared with the address of one task, on a network of the other end if it has one. */
const partyOf = (cluster: PolicyCluster, end: End, other: End, family: number): Party => {
  if (end.kind === "outside") return partyAt(cluster, end.name);
  if (end.kind === "node" && end.name === PROXY_PEER) return proxyParty(cluster);
  if (end.kind === "node" && end.name === "nodes") return { kind: "node" };
  if (end.kind === "node") return { kind: "node", ...(end.node.status?.addr && { address: end.node.status.addr }) };
  const workload = cluster.workloads.get(end.service?.id ?? end.tasks[0]!.id)!;
  const [task, peer] = [taskOf(end), taskOf(other)];
  if (task === undefined) return { kind: "workload", workload };
  const near = networksOfTask(cluster, peer ?? task).map(({ id }) => id);
  const addresses = addressesOfTask({
    ...task,
    attachments: task.attachments.filter(({ networkId }) => near.includes(networkId)),
  });
  const party = partyOfTask(cluster, task, addresses.find((known) => familyOf(known) === family) ?? addresses[0]);
  // In a plan, the workloads differ from the stored specs.
  return party.kind === "workload"
    ? { ...party, workload: cluster.workloads.get(party.workload.id) ?? party.workload }
    : party;
};

/** Whether both ends are containers, which have no common network. */
const areApart = ({ from, to }: Connection): boolean =>
  from.kind === "workload" &&
  to.kind === "workload" &&
  from.workload.id !== to.workload.id &&
  !from.workload.networks.some((name) => to.workload.networks.includes(name));

const publishes = (end: End, port: number): boolean =>
  end.kind === "tasks" &&
  (end.service?.spec?.ports ?? end.tasks[0]!.requestedPorts).some(({ target }) => target === port);

/** `lacksPath`: it is between containers with no common network, and not by a published port. */
export type Leg = Connection & { readonly lacksPath?: boolean };

export const legOf = (cluster: PolicyCluster, client: string, { host, port, protocol }: Target, stack = ""): Leg => {
  const source = endOf(cluster, "from", client, stack);
  const target = endOf(
    cluster,
    "to",
    host,
    source.kind === "tasks" && source.service ? stackOf(source.service) : stack,
  );
  const family = Math.max(familyOf(client), familyOf(host));
  const from = partyOf(cluster, source, target, family);
  const to = partyOf(cluster, target, source, family);
  const direct = {
    from,
    to,
    port,
    protocol,
    ...(from.kind === "outside" && publishes(target, port) && { isPublished: true }),
  };
  const connection = behindPublishedPort(cluster, direct);
  if (!areApart(connection)) return connection;
  return connection === direct ? { ...direct, lacksPath: true } : withWorkloadAddresses(connection, familyOf(host));
};
