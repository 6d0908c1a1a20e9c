// The choice of nodes for commands about disk space.
import { type Command, Option } from "commander";
import { naturalOrder } from "#base/text/natural-order.ts";
import type { DiskPruning, DiskResponse } from "#proto/gen/control.ts";
import type { Cli } from "#tsctl/cli.ts";
import { writeLine } from "#tsctl/output/control-characters.ts";
import { collect } from "#tsctl/output/list.ts";

export type NodeOptions = { readonly node?: string[]; readonly allNodes?: true };

export const nodeOptions = (command: Command): Command =>
  command
    .option("--node <node>", "use this node instead of the connected one (repeatable)", collect)
    .addOption(new Option("--all-nodes", "use all nodes of the cluster").conflicts("node"));

export const isConnectedNode = ({ node, allNodes }: NodeOptions): boolean => node === undefined && !allNodes;

/** For sentences: "on …". */
export const describeNodes = ({ node, allNodes }: NodeOptions): string =>
  allNodes ? "all nodes" : (node?.join(", ") ?? "the connected node");

/** Returns the answers by hostname. For nodes that don't answer it prints why, and sets the exit code. */
export const askForDisk = async (cli: Cli, options: NodeOptions, prune?: DiskPruning): Promise<DiskResponse[]> => {
  const request = { nodes: options.node ?? [], prune };
  if (isConnectedNode(options)) return [await (await cli.local()).disk(request)];
  const answers: DiskResponse[] = [];
  for await (const answer of (await cli.control()).disk(request))
    if (answer.error === "") answers.push(answer);
    else {
      writeLine(cli.err, answer.error);
      cli.exit(1);
    }
  return answers.sort((a, b) => naturalOrder(a.hostname, b.hostname));
};
