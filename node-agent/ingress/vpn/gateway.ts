// Connects VPN clients to the networking of this host, and keeps the private key of the link that they dial.

import { rmSync } from "node:fs";
import { TswarmError } from "#base/errors.ts";
import type { Logger } from "#base/log.ts";
import type { ApplyError } from "#net/exec/reconciler.ts";
import { listListeners } from "#net/kernel/listeners.ts";
import { wireGuardProblem } from "#net/kernel/wireguard.ts";
import { vpnPort } from "#net/model/encryption.ts";
import { containerNs, VPN_NS } from "#net/model/ifname.ts";
import type { NetworkParts } from "#node-agent/network/reconciler/parts.ts";
import { portInUseError } from "#node-agent/network/reconciler/published-ports.ts";
import { describeError } from "#node-agent/network/reconciler/task-errors.ts";
import { openKeyFile } from "#node-agent/network/tunnels/key-file.ts";
import type { Task } from "#proto/gen/types.ts";

export type VpnGateway = {
  /** Takes over a client that a previous agent has connected. */
  adopt(task: Task): void;
  /** Resolves to the node's public key when the client can dial. */
  connect(task: Task): Promise<string>;
  /** Resolves when the client has no way into its networks. */
  disconnect(task: Task): Promise<void>;
  netnsPathOf(task: Task): string;
  forgetKey(): void;
};

export const createVpnGateway = (
  { networking, host }: Pick<NetworkParts, "networking" | "host">,
  keyFile: string,
  logger: Logger,
): VpnGateway => {
  const { inputs } = host;
  const openKey = (): string => {
    inputs.vpnKey ??= openKeyFile(keyFile, logger);
    return inputs.vpnKey.publicKey;
  };
  const errorIn = async (ns: string): Promise<ApplyError | undefined> =>
    (await host.apply()).errors.find(({ namespace }) => namespace === ns);
  const requireHub = async (): Promise<void> => {
    const failed = await errorIn(VPN_NS);
    if (failed === undefined) return;
    const port = { protocol: "udp", port: vpnPort(inputs.self.dataPathPort), hostIp: "" } as const;
    const taken = failed.op === "wireguard-set" ? portInUseError(listListeners(null), port) : undefined;
    if (taken !== undefined) throw new TswarmError("conflict", `${taken.message}. Free that port`);
    throw new TswarmError("internal", describeError(failed));
  };
  return {
    adopt(task) {
      openKey();
      networking.adopt(task);
    },
    async connect(task) {
      const problem = wireGuardProblem();
      if (problem !== "") throw new TswarmError("unsupported", problem);
      const publicKey = openKey();
      // WireGuard would silently ignore such a peer.
      if (publicKey === task.vpn?.publicKey)
        throw new TswarmError("invalid", "--public-key is the key of the node. Give that of the client");
      await networking.attach(task);
      await requireHub();
      return publicKey;
    },
    async disconnect({ id }) {
      await networking.detach(id, false);
      const failed = host.isMember() ? await errorIn(containerNs(id)) : undefined;
      if (failed !== undefined) throw new TswarmError("internal", describeError(failed));
    },
    netnsPathOf: (task) => (networking.namespaceOf(task) as { path: string }).path,
    forgetKey() {
      inputs.vpnKey = undefined;
      rmSync(keyFile, { force: true });
    },
  };
};
