// Prepares hosts for WireGuard. A cluster's first tunnel needs it on all of them.

import { TswarmError } from "#base/errors.ts";
import { isReady } from "#proto/model/node.ts";
import { nodeName } from "#proto/model/object-names.ts";
import { SSH_LABEL } from "#proto/model/ssh-label.ts";
import type { Cli, RemoteHost } from "#tsctl/cli.ts";
import { openForTunnels, type Progress } from "#tsctl/host/firewalls.ts";
import { installPrograms } from "#tsctl/host/install.ts";
import { sshHost } from "#tsctl/host/ssh-host.ts";
import { measureTunnels } from "#tsctl/node/tunnel.ts";

const FIND_MODULE = "if [ -d /sys/module/wireguard ] || modprobe wireguard 2>/dev/null; then echo found; fi";

export const prepareForTunnels = async (
  remote: RemoteHost,
  progress: Progress,
  { firewall } = { firewall: true },
): Promise<void> => {
  const hasModule = (await remote.run(FIND_MODULE)) !== "";
  const packages = { wg: "wireguard-tools", ...(!hasModule && { "wireguard-go": "wireguard-go" }) };
  await installPrograms(remote, packages, progress.step);
  if (firewall) await openForTunnels(remote, progress);
};

/** Prepares the nodes that `host add` has reached before, and says what the others need. */
export const prepareOtherNodes = async (cli: Cli, progress: Progress): Promise<void> => {
  const { nodes } = await (await cli.control()).listNodes({ filters: [] });
  for (const { node } of nodes) {
    const [name, host] = [nodeName(node!), node!.spec?.annotations?.labels[SSH_LABEL]];
    try {
      if (!isReady(node)) throw new TswarmError("unavailable", "it is not ready");
      if (!host) throw new TswarmError("unavailable", `it has no label ${SSH_LABEL}`);
      progress.step(`Preparing ${name} for tunnels`);
      const remote = await cli.remote(sshHost(host));
      await prepareForTunnels(remote, progress).finally(() => remote.close());
    } catch (error) {
      if (!(error instanceof TswarmError)) throw error;
      const remedy =
        "Install wireguard-tools there. If it has the firewall rules of tswarm, run `tswarm-firewall update --tunnels`";
      progress.warn(`failed to prepare ${name} for tunnels: ${error.message.replace(/\.$/, "")}. ${remedy}`);
    }
  }
  await measureTunnels(cli);
};
