// Compares which services reach each other with what their networks say: `tsctl net matrix`.

import { TswarmError } from "#base/errors.ts";
import { naturalOrder } from "#base/text/natural-order.ts";
import { isAnswered, outcomeText } from "#diagnosis/paths/checks/check.ts";
import {
  addressOn,
  type ClusterView,
  commonNetworks,
  networksOfTask,
  readCluster,
} from "#diagnosis/paths/cluster-view.ts";
import { sendProbes } from "#diagnosis/paths/send-probes.ts";
import { connectsContainers, protectsContainers } from "#net/model/driver-options.ts";
import { driverProperties } from "#net/model/drivers.ts";
import { type Probe, ProbeKind, type ProbeResult } from "#proto/gen/control.ts";
import type { Network, Service, Task } from "#proto/gen/types.ts";
import { objectName, specName, stackOf } from "#proto/model/object-names.ts";
import { isStarted } from "#proto/model/task.ts";
import type { Cli, Verb } from "#tsctl/cli.ts";
import { layoutTable } from "#tsctl/output/table.ts";

/** Most of the probes should get no answer, so this is what the command takes. */
const TIMEOUT_MS = 1_000;

type Member = { readonly name: string; readonly tasks: readonly Task[] };

/** A connection between two tasks that represent their services. */
type Pair = {
  readonly from: Member;
  readonly to: Member;
  readonly client: Task;
  readonly server: Task;
  readonly address: string;
  /** Whether they have a network in common. */
  readonly expected: boolean;
};

type Selection = { readonly stack?: string; readonly network?: string };

/** One task on each node: the others there have the same path. */
const onePerNode = (tasks: readonly Task[]): Task[] => [...new Map(tasks.map((task) => [task.nodeId, task])).values()];

const membersOf = (cluster: ClusterView, { stack, network }: Selection): Member[] => {
  const isOn = (task: Task): boolean => {
    const networks = networksOfTask(cluster, task);
    return network === undefined ? networks.length > 0 : networks.some(({ id }) => id === network);
  };
  const tasksOf = ({ id }: Service): Task[] =>
    cluster.tasks.filter((task) => task.serviceId === id && isStarted(task) && isOn(task));
  return cluster.services
    .filter((service) => stack === undefined || stackOf(service) === stack)
    .map((service) => ({ name: specName(service.spec), tasks: onePerNode(tasksOf(service)) }))
    .filter(({ tasks }) => tasks.length > 0)
    .sort((a, b) => naturalOrder(a.name, b.name));
};

/** Whether the network keeps out a client that is not on it. Other nodes may use the address of a bridge again. */
const isApart = ({ spec }: Network, client: Task, server: Task): boolean => {
  const { isPerNode, needsParent } = driverProperties(spec?.driver);
  return protectsContainers(spec?.options ?? {}) && !needsParent && (!isPerNode || client.nodeId === server.nodeId);
};

/** All pairs of tasks that represent the selected services. Those of which their networks say nothing are left out. */
const pairsOf = (cluster: ClusterView, selection: Selection): Pair[] => {
  const members = membersOf(cluster, selection);
  const pairs: Pair[] = [];
  for (const from of members)
    for (const to of members)
      for (const client of from.tasks)
        for (const server of to.tasks) {
          const common = commonNetworks(cluster, client, server);
          const connecting = common.filter(({ spec }) => connectsContainers(spec?.options ?? {}));
          const apart = networksOfTask(cluster, server).filter((network) => isApart(network, client, server));
          const address = addressOn(server, common.length > 0 ? connecting : apart);
          if (address !== undefined) pairs.push({ from, to, client, server, address, expected: common.length > 0 });
        }
  return pairs;
};

/** The wrong pairs, then a line for each service with a column for each service, then the counts. */
export const renderMatrix = (pairs: readonly Pair[], results: readonly ProbeResult[]): string => {
  const isWrong = ({ expected }: Pair, i: number): boolean => expected !== isAnswered(results[i]);
  const wrong = pairs.flatMap((pair, i) => (isWrong(pair, i) ? [{ pair, result: results[i]! }] : []));
  const members = [...new Set(pairs.map(({ from }) => from))];
  const cells = new Map<string, string>();
  const keyOf = ({ from, to }: Pick<Pair, "from" | "to">): string => `${from.name} ${to.name}`;
  for (const pair of pairs) cells.set(keyOf(pair), pair.expected ? "yes" : "no");
  for (const { pair } of wrong) cells.set(keyOf(pair), "WRONG");
  const corner = "FROM / TO";
  const names = members.map(({ name }) => `${members.length} ${name}`);
  const width = Math.max(...[corner, ...names].map((text) => text.length)) + 2;
  const numbers = members.map((_, i) => String(i + 1).padEnd(6)).join("");
  const lines = members.map((from, i) => {
    const row = members.map((to) => (cells.get(keyOf({ from, to })) ?? "").padEnd(6)).join("");
    return `${`${i + 1} ${from.name}`.padEnd(width)}${row.trimEnd()}\n`;
  });
  const list = wrong.map(({ pair: { client, server, expected }, result }) => [
    client.name,
    server.name,
    expected ? "reachable" : "unreachable",
    isAnswered(result) ? "reachable" : outcomeText(result),
  ]);
  const table = list.length === 0 ? "" : `${layoutTable([["FROM", "TO", "EXPECTED", "MEASURED"], ...list])}\n`;
  const failed = [...cells.values()].filter((cell) => cell === "WRONG").length;
  return (
    `${table}${corner.padEnd(width)}${numbers.trimEnd()}\n${lines.join("")}\n` +
    `${failed} wrong, ${cells.size - failed} correct\n`
  );
};

const run = async (cli: Cli, { stack, network }: Selection): Promise<void> => {
  const control = await cli.control();
  const found = network === undefined ? undefined : (await control.getNetwork({ ref: network })).view?.network;
  const selection = { ...(stack !== undefined && { stack }), ...(found && { network: found.id }) };
  const pairs = pairsOf(await readCluster(control), selection);
  if (pairs.length === 0) {
    const where = [stack && `of stack ${stack}`, found && `on network ${objectName(found)}`].filter(Boolean).join(" ");
    throw new TswarmError("not_found", `there are no running services ${where}`.trimEnd());
  }
  const probes = pairs.map(
    ({ client, address }): Partial<Probe> => ({
      taskId: client.id,
      kind: ProbeKind.PROBE_PING,
      target: address,
      timeoutMs: TIMEOUT_MS,
    }),
  );
  const results = await sendProbes(control, probes);
  cli.out.write(renderMatrix(pairs, results));
  if (pairs.some(({ expected }, i) => expected !== isAnswered(results[i]))) cli.exit(1);
};

export const netMatrix: Verb = (noun, cli) =>
  noun
    .command("matrix")
    .description("Compare which services reach each other with what their networks say")
    .option("--stack <stack>", "only the services of this stack")
    .option("--network <network>", "only the services on this network")
    .addHelpText(
      "after",
      "\nTasks ping each other, one of each service on each node. Services without running tasks are left out. The exit code is 1 if a result is wrong.\n\n" +
        "Example:\n  tsctl net matrix --stack shop",
    )
    .action((selection: Selection) => run(cli, selection));
