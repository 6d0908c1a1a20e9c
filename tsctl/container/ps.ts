// Lists the containers of the whole cluster, including those of services, as `docker ps` does for one host.

import { naturalOrder } from "#base/text/natural-order.ts";
import type { NodeView } from "#proto/gen/control.ts";
import { type Task, TaskState } from "#proto/gen/types.ts";
import { commandText, containerState, containerStatus, isOnlyCreated } from "#proto/model/container.ts";
import { specName } from "#proto/model/object-names.ts";
import { createdAt, hasEnded, observed, statusTime } from "#proto/model/task.ts";
import { isVpnClient } from "#proto/model/vpn.ts";
import { readFlags } from "#specs/flags/amounts.ts";
import type { Verb } from "#tsctl/cli.ts";
import { type FileSizes, fileSizesText, readFileSizes } from "#tsctl/container/files/file-sizes.ts";
import { ago, capitalize, durationText } from "#tsctl/output/human.ts";
import {
  type ListOptions,
  listOptions,
  printList,
  type Row,
  shortId,
  shortText,
  toFilters,
} from "#tsctl/output/list.ts";
import { downSince, nodeNamesById } from "#tsctl/output/nodes.ts";
import { enumName } from "#tsctl/output/plain.ts";
import { taskPorts } from "#tsctl/service/ports.ts";

const LAYOUT = {
  headers: {
    ID: "CONTAINER ID",
    Image: "IMAGE",
    Command: "COMMAND",
    CreatedAt: "CREATED",
    Status: "STATUS",
    Node: "NODE",
    Ports: "PORTS",
    Names: "NAMES",
    Service: "SERVICE",
    Networks: "NETWORKS",
    Labels: "LABELS",
    State: "STATE",
    TaskState: "TASK STATE",
    Size: "SIZE",
  },
  columns: ["ID", "Image", "Command", "CreatedAt", "Status", "Node", "Ports", "Names"],
  key: "ID",
  flexible: "Status",
  states: ["Status"],
};

const MAX_COMMAND = 20;

/** Docker's status, and what only a cluster has: "Preparing", "Pending: no suitable node (…)", "Node down 10 seconds ago". */
const statusText = (task: Task, down: ReadonlyMap<string, number>, now: number): string => {
  const lostAt = hasEnded(task) ? undefined : down.get(task.nodeId);
  if (lostAt !== undefined) return `Node down ${ago(lostAt, now)}`;
  const state = containerState(task);
  const error = task.status?.error && state !== "exited" && state !== "restarting" ? `: ${task.status.error}` : "";
  const isSettled = hasEnded(task) || (isOnlyCreated(task) && observed(task) === TaskState.TASK_READY);
  if (state === "created" && !isSettled) return capitalize(enumName(TaskState, observed(task))) + error;
  return containerStatus(task, durationText(now - statusTime(task))) + error;
};

const commandCell = ({ spec, status }: Task, { trunc }: { trunc: boolean }): string => {
  const { command = [], args = [] } = spec?.container ?? {};
  // One empty string as the command means that the image's entrypoint is not used.
  const own = [...command, ...args].filter((word, i) => i > 0 || word !== "");
  const text = commandText([...(status?.imageCommand ?? []), ...own]);
  return text === "" ? "" : `"${shortText(text, MAX_COMMAND, { trunc })}"`;
};

const containerRows = (
  tasks: readonly Task[],
  nodes: readonly NodeView[],
  networks: ReadonlyMap<string, string>,
  now: number,
  options: { trunc: boolean },
  sizeOf: ((task: Task) => FileSizes | undefined) | undefined,
): Row[] => {
  const names = nodeNamesById(nodes);
  const down = downSince(nodes);
  return [...tasks]
    .sort((a, b) => createdAt(b) - createdAt(a) || naturalOrder(a.name, b.name) || naturalOrder(a.id, b.id))
    .map((task) => ({
      ID: shortId(task.id, options),
      Image: task.spec?.container?.image ?? "",
      Command: commandCell(task, options),
      CreatedAt: ago(createdAt(task) || now, now),
      Status: statusText(task, down, now),
      State: containerState(task),
      TaskState: enumName(TaskState, observed(task)),
      Node: names.get(task.nodeId) ?? task.nodeId,
      Ports: taskPorts(task.ports),
      Names: task.name,
      Service: task.serviceName,
      Networks: task.attachments.map((a) => networks.get(a.networkId) ?? a.networkId).join(","),
      Labels: Object.entries(task.spec?.container?.labels ?? {})
        .map(([key, value]) => `${key}=${value}`)
        .join(","),
      ...(sizeOf && { Size: fileSizesText(sizeOf(task)) }),
    }));
};

const parseCount = (written: string): number | undefined => readFlags((read) => read.count("--last", written));

export const containerPs: Verb = (program, cli) =>
  listOptions(LAYOUT, program.command("ps").description("List containers on all nodes, including those of services"), [
    "id",
    "name",
    "node",
    "service",
    "network",
    "ip",
    "label",
    "status (created, running, paused, restarting, exited, dead)",
    "exited (exit code)",
    "health (starting, healthy, unhealthy, none)",
    "before (container)",
    "since (container)",
    "ancestor (image)",
    "volume",
    "publish",
    "expose",
    "is-task",
    "stack",
    "desired-state",
  ])
    .option("-a, --all", "include containers that have ended")
    .option("-n, --last <n>", "show only the newest containers, including ended ones", parseCount)
    .option("-l, --latest", "the same as --last 1")
    .option("-s, --size", "show what containers have written to disk, and with the files of their images")
    .action(async (options: ListOptions & { all?: true; last?: number; latest?: true; size?: true }) => {
      const given = toFilters(options.filter);
      const unended = { key: "status", values: ["created", "running", "paused", "restarting"] };
      const last = options.latest ? 1 : options.last;
      const isAll = options.all || last !== undefined || given.some(({ key }) => ["status", "exited"].includes(key));
      const filters = isAll ? given : [...given, unended];
      const control = await cli.control();
      const [{ tasks }, { nodes }, { networks }] = await Promise.all([
        control.listTasks({ filters }),
        control.listNodes({ filters: [] }),
        control.listNetworks({ filters: [] }),
      ]);
      const names = new Map(networks.map((network) => [network.id, specName(network.spec)]));
      const hasSize = options.size || /\.Size\b/.test(options.format ?? "");
      const sizeOf = hasSize ? await readFileSizes(cli, nodes) : undefined;
      // A container whose start has failed is "created" too.
      const listed = tasks.filter((task) => !isVpnClient(task) && (isAll || !hasEnded(task)));
      const rows = containerRows(listed, nodes, names, cli.now(), options, sizeOf);
      const layout = options.size ? { ...LAYOUT, columns: [...LAYOUT.columns, "Size"] } : LAYOUT;
      printList(cli, layout, rows.slice(0, last), options);
    });
