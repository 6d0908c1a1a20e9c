// Lists tasks. The table shows the newest task of each slot, with the earlier ones nested below it.

import type { Command } from "commander";
import { naturalOrder } from "#base/text/natural-order.ts";
import { withDeadline } from "#diagnosis/records/budget-waits.ts";
import type { Filter, NodeView } from "#proto/gen/control.ts";
import { type Task, TaskState } from "#proto/gen/types.ts";
import { healthText } from "#proto/model/container.ts";
import { createdAt, hasEnded, isAssigned, isLive, isWanted, observed, statusTime } from "#proto/model/task.ts";
import { filesErrorOf } from "#proto/model/task-files.ts";
import { progressOf } from "#proto/model/task-progress.ts";
import type { Cli } from "#tsctl/cli.ts";
import { waitPrinter } from "#tsctl/output/budget-waits.ts";
import { warn, writeLine } from "#tsctl/output/control-characters.ts";
import { ago, capitalize } from "#tsctl/output/human.ts";
import { isTable, type ListOptions, listOptions, printList, type Row, shortId, toFilters } from "#tsctl/output/list.ts";
import { downSince, nodeNamesById } from "#tsctl/output/nodes.ts";
import { enumName } from "#tsctl/output/plain.ts";
import { taskPorts } from "#tsctl/service/ports.ts";

export type TaskListOptions = ListOptions & { resolve: boolean };

const LAYOUT = {
  headers: {
    ID: "ID",
    Name: "NAME",
    Image: "IMAGE",
    Node: "NODE",
    DesiredState: "DESIRED STATE",
    CurrentState: "CURRENT STATE",
    Error: "ERROR",
    Ports: "PORTS",
    Addresses: "ADDRESSES",
    SpecVersion: "VERSION",
    CreateReason: "CREATE REASON",
    CreateReasonCode: "CREATE CODE",
    StopReason: "STOP REASON",
    StopReasonCode: "STOP CODE",
    WaitsFor: "WAITS FOR",
    Canary: "CANARY",
  },
  columns: ["ID", "Name", "Image", "Node", "DesiredState", "CurrentState", "Error", "Ports"],
  key: "ID",
  flexible: "Error",
  states: ["CurrentState"],
};

const FILTERS = [
  "id",
  "name",
  "node",
  "service",
  "label",
  "desired-state",
  "current-state (pending, running, failed, …)",
];

export const taskListOptions = (command: Command): Command =>
  listOptions(LAYOUT, command, FILTERS).option("--no-resolve", "show ids of nodes instead of names");

/** Sorts by service and slot. Within a slot, tasks that should run come first, then the newest. */
export const orderTasks = (tasks: readonly Task[]): Task[] =>
  [...tasks].sort(
    (a, b) =>
      naturalOrder(a.serviceName, b.serviceName) ||
      a.slot - b.slot ||
      Number(isWanted(b)) - Number(isWanted(a)) ||
      createdAt(b) - createdAt(a) ||
      naturalOrder(a.id, b.id),
  );

export const taskRows = (
  tasks: readonly Task[],
  nodes: readonly NodeView[],
  now: number,
  options: { trunc: boolean; resolve: boolean; nested: boolean },
): Row[] => {
  const names = nodeNamesById(nodes);
  const down = downSince(nodes);
  const stateText = (task: Task): string => {
    const lostAt = hasEnded(task) ? undefined : down.get(task.nodeId);
    if (lostAt !== undefined) return `Node down ${ago(lostAt, now)}`;
    const since = ago(statusTime(task), now);
    return `${capitalize(enumName(TaskState, observed(task)))} ${since}${healthText(task)}`;
  };
  let previous = "";
  return orderTasks(tasks).map((task) => {
    const history = options.nested && task.name === previous;
    previous = task.name;
    const error = task.status?.error || filesErrorOf(task) || "";
    return {
      ID: shortId(task.id, options),
      Name: history ? ` \\_ ${task.name}` : task.name,
      Image: task.spec?.container?.image ?? "",
      Node: (options.resolve && names.get(task.nodeId)) || shortId(task.nodeId, options),
      DesiredState: capitalize(enumName(TaskState, task.desiredState)),
      CurrentState: `${stateText(task)}${options.nested && task.isCanary ? " (canary)" : ""}`,
      Error: error === "" ? "" : `"${error}"`,
      Ports: taskPorts(task.ports),
      SpecVersion: task.specVersion,
      Addresses: task.attachments.map((a) => [a.ipv4, a.ipv6].filter((x) => x !== "").join(",")).join(" "),
      CreateReason: task.createReason?.text ?? "",
      CreateReasonCode: task.createReason?.code ?? "",
      StopReason: task.stopReason?.text ?? "",
      StopReasonCode: task.stopReason?.code ?? "",
      WaitsFor: (isLive(task) && task.budgetWait?.replicas.join(",")) || "",
      Canary: task.isCanary === true,
    };
  });
};

/** Prints the default table of these tasks. */
export const printTaskTable = (cli: Cli, tasks: readonly Task[], nodes: readonly NodeView[]): void => {
  const rows = taskRows(tasks, nodes, cli.now(), { trunc: true, resolve: true, nested: true });
  printList(cli, LAYOUT, rows, { trunc: true, filter: [] });
};

const namesOf = ([first, ...others]: readonly Task[]): string =>
  others.length === 0 ? first!.name : `${first!.name} and ${others.length} more`;

/** Prints why tasks have no node. A table on a terminal truncates that. */
const printWaiting = (cli: Cli, tasks: readonly Task[]): void => {
  const waiting = orderTasks(tasks).filter((task) => !isAssigned(task) && isWanted(task) && task.status?.error);
  for (const [error, alike] of Map.groupBy(waiting, ({ status }) => status!.error))
    writeLine(cli.err, `${namesOf(alike)}: ${error}`);
};

/** Prints the transfers of images and the failing health checks of tasks that start. */
const printProgress = (cli: Cli, tasks: readonly Task[]): void => {
  for (const [progress, alike] of Map.groupBy(orderTasks(tasks), progressOf))
    if (progress !== undefined) writeLine(cli.err, `${namesOf(alike)}: ${progress}`);
};

const printWarnings = (cli: Cli, tasks: readonly Task[]): void => {
  const warningOf = ({ drainError, status }: Task): string | undefined => drainError ?? status?.warning;
  const warned = tasks.filter((task) => warningOf(task) && task.status!.state <= TaskState.TASK_RUNNING);
  for (const [warning, alike] of Map.groupBy(orderTasks(warned), warningOf)) warn(cli, `${namesOf(alike)}: ${warning}`);
};

const printBudgetWaits = (cli: Cli, tasks: readonly Task[], nodes: readonly NodeView[]): void => {
  const printWait = waitPrinter(cli);
  for (const { name, nodeId, budgetWait } of orderTasks(tasks.filter((task) => task.budgetWait && isLive(task)))) {
    const deadline = nodes.find(({ node }) => node?.id === nodeId)?.node?.drainDeadline;
    printWait(name, withDeadline(budgetWait!, deadline));
  }
};

/** Lists the tasks that match both `filters` and the filters of the user. */
export const printTasks = async (cli: Cli, filters: readonly Filter[], options: TaskListOptions): Promise<void> => {
  const all = [...filters, ...toFilters(options.filter)];
  const control = await cli.control();
  const [{ tasks }, { nodes }] = await Promise.all([
    control.listTasks({ filters: all }),
    options.resolve ? control.listNodes({ filters: [] }) : { nodes: [] },
  ]);
  const table = isTable(options.format) && !options.quiet;
  printList(cli, LAYOUT, taskRows(tasks, nodes, cli.now(), { ...options, nested: table }), options);
  if (cli.out.isTTY && table && options.trunc) printWaiting(cli, tasks);
  if (table) printProgress(cli, tasks);
  if (table) printBudgetWaits(cli, tasks, nodes);
  if (table) printWarnings(cli, tasks);
};
