import { fieldError, TswarmError } from "#base/errors.ts";
import { NodeAvailability } from "#proto/gen/types.ts";
import { refuseLosingContainers } from "#proto/model/container.ts";
import type { Cli, NodeLocal, RemoteHost, Verb } from "#tsctl/cli.ts";
import { type ContextChoice, resolveContext } from "#tsctl/context.ts";
import { refuseData } from "#tsctl/host/data.ts";
import { runInstaller } from "#tsctl/host/install.ts";
import { untilInterrupted } from "#tsctl/host/interrupt.ts";
import { requireSameCluster } from "#tsctl/host/membership.ts";
import { sshHost } from "#tsctl/host/ssh-host.ts";
import { changeNode } from "#tsctl/node/change.ts";
import { followDrain } from "#tsctl/node/drain.ts";
import { withMovedVolumes } from "#tsctl/node/move-volumes.ts";
import { confirm } from "#tsctl/output/confirm.ts";
import { warn } from "#tsctl/output/control-characters.ts";
import { type TimeoutOption, timeoutOption } from "#tsctl/waiting.ts";

type Options = { force?: true; purge?: true; moveVolumes?: true; allowDowntime?: true } & TimeoutOption;

const DRAIN_MINUTES = 10;

/** Returns undefined if tswarm is not installed there. */
const agentOf = async (remote: RemoteHost): Promise<NodeLocal | undefined> => {
  const isInstalled = await remote.run("command -v tsctl || true");
  return isInstalled === "" ? undefined : remote.local();
};

/** Removes the last node, and the contexts that lead to it. @return false if the user did not confirm it */
const endCluster = async (cli: Cli, host: string, local: NodeLocal, options: Options): Promise<boolean> => {
  const warning = "This is the last node. Its cluster will be lost, with all services, containers and networks.";
  if (!options.force && !(await confirm(cli, warning))) return false;
  await local.leave({ force: true, removeContainers: true });
  const { current, contexts } = cli.contexts.config();
  const kept = Object.fromEntries(Object.entries(contexts).filter(([, context]) => context.host !== host));
  cli.contexts.saveConfig({ ...(current && kept[current] ? { current } : {}), contexts: kept });
  return true;
};

/** Whether a node is the only one of its cluster. Its own agent is asked, because tsctl may connect to another cluster. */
const isLastNode = async (remote: RemoteHost, managerAddrs: readonly string[]): Promise<boolean> =>
  managerAddrs.length === 1 && (await (await remote.control()).listNodes({ filters: [] })).nodes.length === 1;

/** Moves the node's tasks to other nodes, and removes it from the cluster. @return false if they did not move in time */
const leaveCluster = async (
  cli: Cli,
  local: NodeLocal,
  nodeId: string,
  host: string,
  { timeout, moveVolumes, allowDowntime }: Options,
): Promise<boolean> => {
  if ((await (await cli.local()).info({})).nodeId === nodeId)
    throw fieldError(
      "conflict",
      "host",
      `tsctl connects to the cluster through ${host}`,
      "Choose another node with --host or --context",
    );
  refuseLosingContainers((await local.listContainers({ ref: "" })).tasks);
  const show = (warnings: readonly string[]): void => warn(cli, ...warnings);
  const drain = async (): Promise<boolean> => {
    if (!moveVolumes) await refuseData(cli, nodeId, host, false);
    const further = allowDowntime ? { allowDowntime } : {};
    return changeNode(cli, nodeId, (spec) => ({ ...spec, availability: NodeAvailability.DRAIN }), further, show);
  };
  // Moves take as long as the volumes need.
  if ((await (moveVolumes ? withMovedVolumes(cli, nodeId, { timeout }, drain) : drain())) === undefined) return false;
  if ((await followDrain(cli, nodeId, { wait: true, timeout: timeout ?? DRAIN_MINUTES * 60_000 })) === "timeout") {
    cli.err.write("The node is drained, but was not removed. Repeat the command, perhaps with a longer --timeout.\n");
    return false;
  }
  if (cli.interrupt().aborted) throw new TswarmError("cancelled", "interrupted. The node is still drained");
  // Tasks may have created volumes meanwhile, and those of global services don't move.
  await refuseData(cli, nodeId, host, moveVolumes ?? false);
  // A manager also leaves the quorum.
  await local.leave({ force: true });
  show((await (await cli.control()).removeNode({ ref: nodeId, force: true })).warnings);
  return true;
};

export const hostRemove: Verb = (noun, cli) =>
  timeoutOption(noun.command("remove"))
    .alias("rm")
    .description("Drain a host, remove it from the cluster, and uninstall tswarm over SSH")
    .argument("<host>", "host as for ssh: [user@]host")
    .option("-f, --force", "don't ask before the last node of a cluster is removed")
    .option("--move-volumes", "first move its volumes and their tasks to other nodes")
    .option("--allow-downtime", "drain it even if that leaves a service without any replica")
    .option("--purge", "also remove the images and all other data")
    .addHelpText(
      "after",
      `\nThe host stays in the cluster if its tasks have not left within --timeout (default: ${DRAIN_MINUTES}m).\nA host that has the data of services is refused, unless --move-volumes takes it along.`,
    )
    .action(async (given: string, options: Options) => {
      const host = sshHost(given);
      const remote = await cli.remote(host);
      try {
        const local = await agentOf(remote);
        const { nodeId = "", clusterId = "", managerAddrs = [] } = (await local?.info({})) ?? {};
        if (local && nodeId !== "") {
          if (await isLastNode(remote, managerAddrs)) {
            if (!(await endCluster(cli, host, local, options))) return;
          } else {
            const context = resolveContext(noun.parent!.opts<ContextChoice>(), cli.env, cli.contexts);
            await requireSameCluster(cli, context, remote, clusterId);
            if (!(await leaveCluster(cli, local, nodeId, host, options))) return;
          }
          cli.out.write(`Node ${nodeId} left the cluster.\n`);
        }
        const flags = `--uninstall${options.purge ? " --purge" : ""}`;
        const removal = runInstaller(cli, remote, flags, (line) => cli.out.write(`${line}\n`));
        await untilInterrupted(cli, remote, removal);
      } finally {
        await remote.close();
      }
    });
