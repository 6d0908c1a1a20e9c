// Which tasks should reach each other, and which should not. Pure.
import type { NetworkRecord, NodeRecord, TaskRecord } from "#diagnosis/records/records.ts";
import { driverProperties } from "#net/model/drivers.ts";

export type Pair = {
  /** Service ids. */
  readonly from: string;
  readonly to: string;
  /** Ids of the tasks: one sends pings, and the other one should answer. */
  readonly client: string;
  readonly server: string;
  /** Ids of their nodes. */
  readonly nodes: readonly [from: string, to: string];
  /** Of the server. */
  readonly address: string;
  /** They have a network in common. */
  readonly isExpected: boolean;
};

export type Known = {
  readonly task: ReadonlyMap<string, TaskRecord>;
  readonly network: ReadonlyMap<string, NetworkRecord>;
  readonly node: ReadonlyMap<string, Pick<NodeRecord, "isReady">>;
};

/**
 * The pair of two tasks, by their ids. Undefined if one of them does not run, or if their networks don't decide whether they reach
 * each other.
 */
export const pairOf = (
  { task: tasks, network: networks, node: nodes }: Known,
  client: string,
  server: string,
): Pair | undefined => {
  const [sender, receiver] = [tasks.get(client), tasks.get(server)];
  const isRunning = (task: TaskRecord | undefined): task is TaskRecord =>
    task?.state === "running" && task.isWanted && nodes.get(task.node)?.isReady === true;
  if (!isRunning(sender) || !isRunning(receiver)) return undefined;
  const driverOf = (id: string) => driverProperties(networks.get(id)?.driver);
  // Other nodes may use the address of a bridge for other containers.
  const addresses = Object.entries(receiver.addresses).filter(
    ([id, address]) =>
      address !== "" &&
      networks.get(id)?.isIngress === false &&
      driverOf(id).interfaces === "own" &&
      (!driverOf(id).isPerNode || sender.node === receiver.node),
  );
  const common = addresses.filter(([id]) => id in sender.addresses);
  const isExpected = common.length > 0;
  const [found] = isExpected
    ? common.filter(([id]) => networks.get(id)!.isConnecting)
    : addresses.filter(([id]) => networks.get(id)!.isProtected);
  if (found === undefined) return undefined;
  const ends = { from: sender.service, to: receiver.service, client, server };
  return { ...ends, nodes: [sender.node, receiver.node], address: found[1], isExpected };
};

/** One pair of tasks for each two services. @param round chooses other tasks each time */
export const pairsOf = (known: Known, round: number): Pair[] => {
  const running = [...known.task].filter(([, task]) => task.service && task.state === "running" && task.isWanted);
  const services = [...Map.groupBy(running, ([, { service }]) => service)];
  return services.flatMap(([from, clients]) =>
    services.flatMap(([to, servers]): Pair[] => {
      const [client] = clients[round % clients.length]!;
      // After some rounds, each client has tried each server.
      const [server] = servers[(round + Math.floor(round / clients.length)) % servers.length]!;
      const pair = from === to ? undefined : pairOf(known, client, server);
      return pair === undefined ? [] : [pair];
    }),
  );
};
