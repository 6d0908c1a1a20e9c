// Which cluster a host belongs to, and whether tsctl connects to the same one.
import { fieldError } from "#base/errors.ts";
import type { Control } from "#client/connection.ts";
import type { Cli, NodeLocal, RemoteHost } from "#tsctl/cli.ts";
import { isSshHost, type Resolved } from "#tsctl/context.ts";

/**
 * The cluster of an agent's node. Undefined if there is none, or if other hosts can't reach it: that is the private one for
 * Docker's clients, which doesn't keep the node from creating or joining another.
 */
export const membershipOf = async (
  local: NodeLocal,
): Promise<{ readonly clusterId: string; readonly nodeId: string } | undefined> => {
  const { clusterId, nodeId, advertiseAddr } = await local.info({});
  return clusterId === "" || advertiseAddr.startsWith("127.") ? undefined : { clusterId, nodeId };
};

/** The id of the cluster to which tsctl connects. Agents know it without a quorum. Managers have no such API over TCP. */
const connectedClusterId = async (cli: Cli, { host }: Resolved): Promise<string> => {
  const isAgent = host.startsWith("unix:") || isSshHost(host);
  if (isAgent) return (await (await cli.local()).info({})).clusterId;
  return (await (await cli.control()).getCluster({})).view!.cluster!.id;
};

const describeCluster = async (control: Control): Promise<string> => {
  const { id, spec } = (await control.getCluster({})).view!.cluster!;
  return `"${spec!.name}" (${id})`;
};

/** Throws `conflict` if the host belongs to another cluster than the one to which tsctl connects. */
export const requireSameCluster = async (
  cli: Cli,
  context: Resolved,
  remote: RemoteHost,
  clusterId: string,
): Promise<void> => {
  if (clusterId === (await connectedClusterId(cli, context))) return;
  const theirs = await describeCluster(await remote.control());
  const ours = await describeCluster(await cli.control());
  throw fieldError(
    "conflict",
    "host",
    `${remote.name} is in the cluster ${theirs}, but tsctl connects to the cluster ${ours}, set by: ${context.reason}`,
    "To continue with the cluster of the host, choose one of its nodes with --host or --context. To move the host to another " +
      "cluster, first remove it from this one",
  );
};
