// Runs bin/tswarm-firewall on a host. Its failure is only a warning: the checks of the ports show whether it matters.
import { TswarmError } from "#base/errors.ts";
import { MANAGER_PORT } from "#base/manager-port.ts";
import type { ClusterSpec } from "#proto/gen/types.ts";
import type { RemoteHost } from "#tsctl/cli.ts";

export type Progress = { step(line: string): void; warn(line: string): void };

const PROGRAM = "/usr/sbin/tswarm-firewall";
const SETTINGS = "/etc/default/tswarm-firewall";

const run = async (remote: RemoteHost, script: string, { step, warn }: Progress): Promise<void> => {
  try {
    await remote.run(script, { onLine: step });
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
  // The previous release lacks the flag, and always opens that port.
  const plain = tunnel ? "" : ` $(grep -om1 -e --trusted-network ${PROGRAM})`;
  return run(remote, `${PROGRAM} update ${ports}${plain}`, progress);
};

/** A host without rules of ours gets none. They would open the managers' port to everybody, and its own may be stricter. */
export const openForTunnels = (remote: RemoteHost, progress: Progress): Promise<void> => {
  const untouched = "echo The host has no firewall rules of tswarm, and gets none.";
  return run(remote, `if [ -e ${SETTINGS} ]; then ${PROGRAM} update --tunnels; else ${untouched}; fi`, progress);
};

/** Removes tswarm's rules, and keeps upgrades from adding them. */
export const closeFirewalls = (remote: RemoteHost, progress: Progress): Promise<void> =>
  run(remote, `${PROGRAM} remove`, progress);
