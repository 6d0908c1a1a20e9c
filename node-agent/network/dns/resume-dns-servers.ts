// Continues the DNS service of containers across restarts and crashes of the agent.
import { realClock, systemRandom } from "#base/node/system.ts";
import { createSupervisor } from "#base/supervisor.ts";
import {
  createDnsServers,
  type DnsServers,
  type DnsServersOptions,
  dnsHandoverPath,
} from "#node-agent/network/dns/dns-servers.ts";
import { handOver, takeOver } from "#node-agent/network/dns/handover.ts";
import { type AgentFolders, createKeeper, keeperCommand } from "#node-agent/network/dns/keeper.ts";

/** DNS servers with the sockets of the previous agent. `suspend` stops them, and leaves the sockets to the next one. */
export const resumeDnsServers = (
  folders: AgentFolders,
  options: Omit<DnsServersOptions, "random">,
): DnsServers & { suspend(): Promise<void> } => {
  const { logger } = options;
  const path = dnsHandoverPath(folders.runDir);
  const command = keeperCommand(folders);
  // Failures are only logged: a node without a keeper can still run tasks.
  const keeper = createKeeper(path, command, createSupervisor({ clock: realClock, logger, onChange: () => {} }));
  const servers = createDnsServers({ ...options, random: systemRandom, inherited: takeOver(path), keeper });
  const suspend = async (): Promise<void> => {
    await servers.drain();
    try {
      handOver(path, servers.sockets(), command);
    } catch (error) {
      logger.warn("failed to keep the DNS sockets of containers open for the next agent", { error });
    }
    await Promise.all([keeper.stop(), servers.stopAll()]);
  };
  return { ...servers, suspend };
};
