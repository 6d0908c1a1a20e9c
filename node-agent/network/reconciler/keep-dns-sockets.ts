// Hands over the DNS sockets of containers on behalf of a running agent. Agents before format 3 don't do that when they stop.
import { existsSync, readdirSync } from "node:fs";
import { join, resolve } from "node:path";
import { fieldError } from "#base/errors.ts";
import { closeFd } from "#base/linux/descriptors.ts";
import { pidfdGetFd, pidfdOpen } from "#base/linux/pidfd.ts";
import { netnsPathOf } from "#net/exec/kernel.ts";
import { socketFdsOf, udpSocketInode } from "#net/kernel/listeners.ts";
import { DNS_ADDRESS, DNS_PORT } from "#net/model/dns.ts";
import { taskOfContainerNs } from "#net/model/ifname.ts";
import { dnsHandoverPath } from "#node-agent/network/reconciler/dns-servers.ts";
import { handOver, type Sockets } from "#node-agent/network/reconciler/handover.ts";

/** The agent keeps using the sockets until it stops. */
export const keepDnsSockets = (agentPid: number, runDirOfAgent: string): void => {
  // The agent may have a mount namespace of its own.
  const runDir = join(`/proc/${agentPid}/root`, resolve(runDirOfAgent));
  if (!existsSync(runDir))
    throw fieldError(
      "not_found",
      "--keep-dns-sockets",
      `there is no process ${agentPid} with the folder ${runDirOfAgent}`,
      "Use the process id and the --run-dir of the running agent",
    );
  const folder = netnsPathOf(runDir, "");
  const fds = socketFdsOf(agentPid);
  const pidfd = pidfdOpen(agentPid);
  const sockets: Sockets = new Map();
  for (const name of existsSync(folder) ? readdirSync(folder) : []) {
    const taskId = taskOfContainerNs(name);
    try {
      const fd = fds.get(udpSocketInode(join(folder, name), DNS_ADDRESS, DNS_PORT) ?? "");
      if (taskId !== undefined && fd !== undefined) sockets.set(taskId, pidfdGetFd(pidfd, fd));
    } catch (error) {
      // Unless the agent has removed the container meanwhile.
      if (existsSync(join(folder, name)))
        process.stderr.write(`tswarm-agent: failed to keep the DNS socket of ${name}: ${(error as Error).message}\n`);
    }
  }
  handOver(dnsHandoverPath(runDir), sockets);
  for (const fd of [pidfd, ...sockets.values()]) closeFd(fd);
};
