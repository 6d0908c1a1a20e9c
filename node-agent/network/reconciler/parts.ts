// Starts and stops the parts of the agent's networking, each after those that it needs.

import { join } from "node:path";
import { realClock, systemRandom } from "#base/node/system.ts";
import type { Supervisor } from "#base/supervisor.ts";
import { probeCapabilities } from "#net/kernel/capabilities.ts";
import { containerNs } from "#net/model/ifname.ts";
import { hostForwarder } from "#node-agent/network/dns/dns-servers.ts";
import { resumeDnsServers } from "#node-agent/network/dns/resume-dns-servers.ts";
import { sparingFaults } from "#node-agent/network/faults/peers.ts";
import type { Denials } from "#node-agent/network/flows/denials/denials.ts";
import type { ResolvedNames } from "#node-agent/network/flows/resolved-names.ts";
import { createLanAddresses } from "#node-agent/network/lan/lan-addresses.ts";
import type { Doctor } from "#node-agent/network/reconciler/doctor.ts";
import { resumeEspSockets } from "#node-agent/network/reconciler/esp-sockets.ts";
import { type HostReconciler, startHostReconciler } from "#node-agent/network/reconciler/host-reconciler.ts";
import { createNetworking, type NetworkingOptions, type ViewProxy } from "#node-agent/network/reconciler/networking.ts";
import { pingSources } from "#node-agent/network/reconciler/node-pings.ts";
import { followPathLimits } from "#node-agent/network/reconciler/path-limits.ts";
import { type PathProbes, startPathProbes } from "#node-agent/network/reconciler/path-probes.ts";
import { createHostPings } from "#node-agent/network/reconciler/peers/host-pings.ts";
import { createPeerWatch } from "#node-agent/network/reconciler/peers/peer-watch.ts";
import { withResolverNotices } from "#node-agent/network/reconciler/resolver-notices.ts";
import { Tunnels } from "#node-agent/network/tunnels/tunnels.ts";
import type { DoctorResponse } from "#proto/gen/control.ts";

type Proxy = ViewProxy & {
  failingRequests(): Promise<DoctorResponse["failingRequests"]>;
  stop(): Promise<void>;
};

type Options<P extends Proxy> = NetworkingOptions & {
  readonly dataDir: string;
  readonly startProxy: (host: HostReconciler, netnsPath: (taskId: string) => string) => P;
  readonly supervisor: Supervisor;
  readonly denials: Pick<Denials, "follow" | "read" | "addLookup">;
  readonly resolvedNames: Map<string, ResolvedNames>;
  /** Called when the node's description has changed. */
  readonly onChange: () => void;
};

/**
 * The doctor, which pings silent containers again before it reports them. It adds the proxy's failing requests, which change too
 * often for the node's description.
 */
const withTraffic = (
  { examine, follow }: Doctor,
  paths: PathProbes,
  proxy: Proxy,
): Pick<Doctor, "examine" | "follow"> => ({
  follow,
  async examine(request) {
    const examined = paths.recheck().then(() => examine(request));
    const [report, failingRequests] = await Promise.all([examined, proxy.failingRequests()]);
    return { ...report, failingRequests };
  },
});

/** The parts change nothing in the kernel until the node is in a cluster. */
export const startNetworkParts = <P extends Proxy>(options: Options<P>) => {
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
  const proxy = options.startProxy(host, netnsPath);
  const doctor = withResolverNotices(withTraffic(host.doctor, paths, proxy), dnsServers.forwarders);
  const tunnels = new Tunnels({ keyFile: join(options.dataDir, "tunnel-key"), clock, logger, onChange });
  const networking = createNetworking({ host, lan, dnsServers, proxy, paths, peerWatch, tunnels, netnsPath }, options);

  /** Changes nothing in the kernel. Containers keep their networks, and a stand-in answers their DNS queries. */
  const stop = async (): Promise<void> => {
    for (const part of [networking, paths, pathLimits, lan, tunnels, host.doctor]) part.stop();
    await Promise.all([dnsServers.suspend(), proxy.stop()]);
    await host.stop();
    await espCopies.suspend();
  };
  return { capabilities, lan, host, peerWatch, paths, dnsServers, doctor, proxy, networking, tunnels, stop };
};

export type NetworkParts<P extends Proxy = Proxy> = ReturnType<typeof startNetworkParts<P>>;
