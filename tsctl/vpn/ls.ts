import { naturalOrder } from "#base/text/natural-order.ts";
import { type Node, type Task, TaskState } from "#proto/gen/types.ts";
import { isReady } from "#proto/model/node.ts";
import { nodeName, objectName } from "#proto/model/object-names.ts";
import { hasEnded, isRunning, isWanted } from "#proto/model/task.ts";
import { hasExpired } from "#proto/model/vpn.ts";
import { ruleTexts } from "#specs/policy/rule-text.ts";
import type { Verb } from "#tsctl/cli.ts";
import { type ListLayout, type ListOptions, listOptions, printList } from "#tsctl/output/list.ts";
import { listClients } from "./clients.ts";

const COLUMNS = {
  Name: "NAME",
  Node: "NODE",
  Networks: "NETWORKS",
  AllowTo: "ALLOW TO",
  Expires: "EXPIRES",
  State: "STATE",
};
const LAYOUT: ListLayout = {
  headers: { ...COLUMNS, PublicKey: "PUBLIC KEY" },
  columns: Object.keys(COLUMNS),
  key: "Name",
};

const stateOf = (task: Task, node: Node | undefined, now: number): string => {
  if (hasExpired(task, now)) return "expired";
  if (node === undefined) return "node removed";
  if (task.desiredState === TaskState.TASK_REMOVE) return "removing";
  if (!isReady(node)) return "node down";
  const problem = task.status?.error || task.status?.warning;
  if (problem) return `failed: ${problem}`;
  if (hasEnded(task)) return "stopped";
  if (!isWanted(task)) return "stopping";
  return isRunning(task) ? "ready" : "starting";
};

export const vpnLs: Verb = (noun, cli) =>
  listOptions(LAYOUT, noun.command("ls").alias("list").description("List clients")).action(
    async (options: ListOptions) => {
      const control = await cli.control();
      const [clients, { nodes }, { networks }] = await Promise.all([
        listClients(cli),
        control.listNodes({ filters: [] }),
        control.listNetworks({ filters: [] }),
      ]);
      const networkNames = new Map(networks.map((network) => [network.id, objectName(network)]));
      const rows = clients.map((task) => {
        const node = nodes.find((view) => view.node?.id === task.nodeId)?.node;
        const { expiresAt, publicKey } = task.vpn!;
        const allowTo = task.spec!.policy?.allowTo;
        return {
          Name: task.name,
          Node: node ? nodeName(node) : "",
          Networks: task.spec!.networks.flatMap(({ target }) => networkNames.get(target) ?? []).join(", "),
          AllowTo: allowTo ? ruleTexts(allowTo).join("; ") : "all",
          Expires: expiresAt === 0 ? "never" : new Date(expiresAt).toISOString(),
          State: stateOf(task, node, cli.now()),
          PublicKey: publicKey,
        };
      });
      rows.sort((a, b) => naturalOrder(a.Name, b.Name));
      printList(cli, LAYOUT, rows, options);
    },
  );
