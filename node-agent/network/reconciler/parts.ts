// Starts and stops the parts of the agent's networking, each after those that it needs.

import { join } from "node:path";
import { realClock, systemRandom } from "#base/node/system.ts";
import type { Supervisor } from "#base/supervisor.ts";
import { probeCapabilities } from "#net/kernel/capabilities.ts";
import { containerNs } from "#net/model/ifname.ts";
import { RequestLog } from "#node-agent/ingress/proxy/requests/request-log.ts";
import { sparingFaults } from "#node-agent/network/faults/peers.ts";
import type { Denials } from "#node-agent/network/flows/denials/denials.ts";
import type { ResolvedNames } from "#node-agent/network/flows/resolved-names.ts";
import { hostForwarder } from "#node-agent/network/reconciler/dns-servers.ts";
import type { Doctor } from "#node-agent/network/reconciler/doctor.ts";
import { resumeEspSockets } from "#node-agent/network/reconciler/esp-sockets.ts";
import { startHostReconciler } from "#node-agent/network/reconciler/host-reconciler.ts";
import { createLanAddresses } from "#node-agent/network/reconciler/lan/lan-addresses.ts";
import { createNetworking, type NetworkingOptions } from "#node-agent/network/reconciler/networking.ts";
import { pingSources } from "#node-agent/network/reconciler/node-pings.ts";
import { followPathLimits } from "#node-agent/network/reconciler/path-limits.ts";
import { type PathProbes, startPathProbes } from "#node-agent/network/reconciler/path-probes.ts";
import { createHostPings } from "#node-agent/network/reconciler/peers/host-pings.ts";
import { createPeerWatch } from "#node-agent/network/reconciler/peers/peer-watch.ts";
import { proxyOn, proxyReports, withFailingRequests } from "#node-agent/network/reconciler/proxy-on-host.ts";
import { withResolverNotices } from "#node-agent/network/reconciler/resolver-notices.ts";
import { resumeDnsServers } from "#node-agent/network/reconciler/resume-dns-servers.ts";
import { Tunnels } from "#node-agent/network/tunnels/tunnels.ts";

type Options = NetworkingOptions & {
  readonly dataDir: string;
  readonly proxyDir: string;
  readonly hostname: string;
  readonly supervisor: Supervisor;
  readonly denials: Pick<Denials, "follow" | "read" | "addLookup">;
  readonly resolvedNames: Map<string, ResolvedNames>;
  /** Called when the node's description has changed. */
  readonly onChange: () => void;
};

/** The doctor, which pings silent containers again before it reports them. */
const withPaths = ({ examine, follow }: Doctor, { recheck }: PathProbes): Pick<Doctor, "examine" | "follow"> => ({
  follow,
  async examine(request) {
    await recheck();
    return examine(request);
  },
});

/** The parts change nothing in the kernel until the node is in a cluster. */
export const startNetworkParts = (options: Options) => {
  const { runDir, logger, supervisor, pidOf, hasManager, denials, resolvedNames, onChange } = options;
  const clock = realClock;
  const capabilities = probeCapabilities();
  const netnsPath = (taskId: string): string => join(runDir, "netns", containerNs(taskId));
  const lan = createLanAddresses({ dir: join(runDir, "leases"), netnsPath, clock, random: systemRandom, logger });
  const policy = { obstacle: capabilities.policy, onKernel: denials.follow, beforeUnguard: denials.read };
  const kernel = { canEncrypt: capabilities.esp === "", canFilterDns: capabilities["dns-filter"] === "" };
  const espCopies = resumeEspSockets(runDir, logger);
  const host = startHostReconciler({ runDir, logger, supervisor, pidOf, lan, policy, espCopies, ...kernel, onChange });
  const { inputs } = host;
  const peerWatch = createPeerWatch(createHostPings(runDir, clock, logger), clock, logger);
  const pathLimits = followPathLimits({
    runDir,
    clock,
    logger,
    desired: host.desired,
    onChange(limits) {
      inputs.pathLimits = limits;
      if (host.isMember()) host.applyView();
    },
  });
  const paths = startPathProbes({
    ...sparingFaults(pingSources(inputs, runDir, hasManager), () => inputs.view),
    view: () => inputs.view,
    nodeAddress: () => inputs.self.vtep,
    onAnswer(node, taskId, address) {
      peerWatch.containerAnswered(node);
      pathLimits.containerAnswered(node, taskId, address);
    },
    clock,
    logger,
  });
  paths.onRound(() => void pathLimits.measure());
  const dnsServers = resumeDnsServers(options, {
    netnsPath,
    forwarder: hostForwarder(),
    logger,
    view: inputs.view,
    resolvedNames,
    hasDnsFilters: kernel.canFilterDns,
    policyKernel: () => host.enforcer.kernel(),
    onDeniedName: denials.addLookup,
  });
  host.doctor.include({ dnsProblems: dnsServers.problems, pathProblems: paths.problems });
  const requests = new RequestLog({ hostname: options.hostname, clock: realClock, logger });
  const nodeProxy = proxyOn(host, netnsPath, options, requests);
  const doctor = withResolverNotices(
    withFailingRequests(withPaths(host.doctor, paths), nodeProxy),
    dnsServers.forwarders,
  );
  const proxy = proxyReports(nodeProxy, host, logger);
  const tunnels = new Tunnels({ keyFile: join(options.dataDir, "tunnel-key"), clock, logger, onChange });
  const networking = createNetworking(
    { host, lan, dnsServers, proxy: nodeProxy, paths, peerWatch, tunnels, netnsPath },
    options,
  );

  /** Changes nothing in the kernel. Containers keep their networks, and a stand-in answers their DNS queries. */
  const stop = async (): Promise<void> => {
    for (const part of [networking, paths, pathLimits, lan, tunnels, host.doctor]) part.stop();
    await Promise.all([dnsServers.suspend(), nodeProxy.stop()]);
    await host.stop();
    await espCopies.suspend();
  };
  return { capabilities, lan, host, peerWatch, paths, dnsServers, doctor, proxy, requests, networking, tunnels, stop };
};

export type NetworkParts = ReturnType<typeof startNetworkParts>;
