// Runs bin/tswarm-firewall on a host. Its failure is only a warning: the checks of the ports show whether it matters.
import { TswarmError } from "#base/errors.ts";
import { MANAGER_PORT } from "#base/manager-port.ts";
import type { ClusterSpec } from "#proto/gen/types.ts";
import type { RemoteHost } from "#tsctl/cli.ts";

export type Progress = { step(line: string): void; warn(line: string): void };

const run = async (remote: RemoteHost, words: string, { step, warn }: Progress): Promise<void> => {
  try {
    await remote.run(`/usr/sbin/tswarm-firewall ${words}`, { onLine: step });
  } catch (error) {
    if (!(error instanceof TswarmError)) throw error;
    warn(`failed to change the host's firewall: ${error.message.replace(/\.$/, "")}`);
  }
};

/**
 * Replaces the default ports, which the package has opened, with those of the cluster.
 * @param spec of the cluster. Without tunnels, the port of VXLAN is opened too
 * @param advertiseAddr an address or interface, with or without a port
 */
export const openFirewalls = (
  remote: RemoteHost,
  { dataPathPort, tunnel }: ClusterSpec,
  advertiseAddr: string,
  progress: Progress,
): Promise<void> => {
  const managerPort = /^(?:\[.*\]|[^:]*):(\d+)$/.exec(advertiseAddr)?.[1] ?? MANAGER_PORT;
  const ports = `--data-path-port ${dataPathPort || 4789} --manager-port ${managerPort}`;
  return run(remote, `update ${ports}${tunnel ? "" : " --trusted-network"}`, progress);
};

export const openForTunnels = (remote: RemoteHost, progress: Progress): Promise<void> =>
  run(remote, "update --tunnels", progress);

/** Removes tswarm's rules, and keeps upgrades from adding them. */
export const closeFirewalls = (remote: RemoteHost, progress: Progress): Promise<void> =>
  run(remote, "remove", progress);
