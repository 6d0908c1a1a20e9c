// Measures which packets reach the other nodes, if the route to them promises jumbo frames, or an ICMP error disputes its MTU.
// Clouds give every link jumbo frames, and carry less between regions, often without an error. Overlays then get the MTU that fits
// (net/plan/overlay/mtu.ts).
//
// A measured limit is kept until a measurement refutes it, and survives a restart of the agent. So the MTU of running containers does
// not change because a node is down.
import { join } from "node:path";
import { attempt } from "#base/attempt.ts";
import type { Clock } from "#base/clock.ts";
import type { Logger } from "#base/log.ts";
import { readReplacedFile, replaceFile } from "#base/node/replaced-file.ts";
import { type RouteMtu, routeMtu } from "#net/kernel/route-mtu.ts";
import { Rtnl } from "#net/kernel/rtnl.ts";
import { familyOf } from "#net/model/cidr.ts";
import type { HostNetworks, PathLimits } from "#net/model/host-networks.ts";
import { containerNs, overlayNs } from "#net/model/ifname.ts";
import { ETHERNET_MTU_BYTES, IPV6_MINIMUM_BYTES, peersOf, VXLAN_OVERHEAD_BYTES } from "#net/plan/overlay/mtu.ts";
import { probePathMtu } from "#net/probe/path-mtu.ts";
import { notePing } from "#net/probe/used-ports.ts";

const REPEAT_MS = 60_000;
/** After a measurement without a result. The other node may not have set up its networks yet. */
const RETRY_MS = 5_000;
const MOST_AT_ONCE = 8;
const TIMEOUT_MS = 5_000;
/** Pings that fail below this size meet a filter, even if an ICMP error has named a small MTU. */
const LEAST_PATH_BYTES = 576;

export type PathLimitsOptions = {
  readonly runDir: string;
  /** Path of the host's network namespace. Default: the namespace of this process. */
  readonly hostNetns?: string;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly desired: () => HostNetworks;
  /** Also called at the start, if a former process of the agent has found limits. */
  readonly onChange: (limits: PathLimits) => void;
};

export type PathLimitWatch = {
  /** Measures some of the paths that are due, unless a measurement is under way. Never rejects. */
  measure(): Promise<void>;
  /** Notes that a container on a peer has answered a task of this node. */
  containerAnswered(peer: string, taskId: string, address: string): void;
  stop(): void;
};

/** Pings inside an overlay. They travel in VXLAN, which every firewall between nodes must allow. */
type Detour = { readonly ns: string; readonly source: string; readonly address: string; readonly taskId?: string };

const meshDetours = ({ networks }: HostNetworks, peer: string): Detour[] =>
  networks.flatMap(({ vni, mesh }) => {
    const other = mesh?.others.find(({ vtep }) => vtep === peer);
    if (mesh === undefined || other === undefined) return [];
    return { ns: overlayNs(vni), source: mesh.self.ipv4 || mesh.self.ipv6, address: other.ipv4 || other.ipv6 };
  });

const readRoute = (netnsPath: string | null, vtep: string, peer: string): RouteMtu => {
  using rtnl = Rtnl.open(netnsPath);
  return routeMtu(rtnl, vtep, peer);
};

const readLimits = (file: string): Map<string, number> => {
  const stored = attempt(() => Object.entries<number>(JSON.parse(String(readReplacedFile(file))))) ?? [];
  return new Map(stored.filter(([, bytes]) => Number.isInteger(bytes) && bytes >= IPV6_MINIMUM_BYTES));
};

export const followPathLimits = (options: PathLimitsOptions): PathLimitWatch => {
  const { runDir, hostNetns = null, clock, logger, desired, onChange } = options;
  const file = join(runDir, "path-limits");
  const limits = readLimits(file);
  /** MTUs from ICMP errors that pings could not check. They count only until the kernel forgets them. */
  const unchecked = new Map<string, number>();
  const containerDetours = new Map<string, Detour>();
  /** When each peer is measured next. */
  let dueAt = new Map<string, number>();
  let known: HostNetworks | undefined;
  let isBusy = false;
  let isStopped = false;
  if (limits.size > 0) onChange(Object.fromEntries(limits));

  // A result below the minimum of IPv6 shows a filter for large pings, and not the path.
  const overDetours = async (peer: string): Promise<boolean> => {
    const detours = [...meshDetours(desired(), peer), containerDetours.get(peer)].filter((each) => each !== undefined);
    for (const { ns, source, address, taskId } of detours) {
      if (taskId !== undefined) notePing(taskId, address);
      const { bytes, mtu } = await probePathMtu(join(runDir, "netns", ns), address, TIMEOUT_MS, source);
      const outerBytes = bytes + VXLAN_OVERHEAD_BYTES[familyOf(peer)];
      if (outerBytes < IPV6_MINIMUM_BYTES) continue;
      // An overlay can't send more than its MTU, so it can't show that a path has grown.
      if (bytes === mtu) return true;
      // A container can drop pings of any size. It must not get to choose a small MTU for all others.
      limits.set(peer, taskId === undefined ? outerBytes : Math.max(outerBytes, ETHERNET_MTU_BYTES));
      return true;
    }
    return false;
  };

  /** Resolves to whether there is a result. */
  const measurePeer = async (peer: string): Promise<boolean> => {
    const { bytes: promised, learned, isLocked, source } = readRoute(hostNetns, desired().node.vtep, peer);
    if (learned === undefined) unchecked.delete(peer);
    if (promised === 0 || (promised <= ETHERNET_MTU_BYTES && learned === undefined && !limits.has(peer))) return true;
    const { bytes } = await probePathMtu(hostNetns, peer, TIMEOUT_MS, source, promised);
    if (bytes < IPV6_MINIMUM_BYTES) {
      if (learned === undefined) return overDetours(peer);
      const measured = bytes >= LEAST_PATH_BYTES ? bytes : (unchecked.get(peer) ?? learned);
      // Tunnels obey the error, so a detour can't check it.
      unchecked.set(peer, isLocked ? Math.min(measured, learned) : learned);
      return learned <= ETHERNET_MTU_BYTES || overDetours(peer);
    }
    unchecked.delete(peer);
    if (bytes < promised) limits.set(peer, bytes);
    else limits.delete(peer);
    return true;
  };

  const duePeers = (): string[] => {
    if (desired() !== known) {
      known = desired();
      dueAt = new Map(peersOf(known).map((peer) => [peer, dueAt.get(peer) ?? 0]));
      for (const peer of containerDetours.keys()) if (!dueAt.has(peer)) containerDetours.delete(peer);
    }
    const due = [...dueAt].filter(([, at]) => at <= clock.monotonic()).sort(([, a], [, b]) => a - b);
    return due.slice(0, MOST_AT_ONCE).map(([peer]) => peer);
  };

  const limitOf = (peer: string): number => Math.min(limits.get(peer) ?? Infinity, unchecked.get(peer) ?? Infinity);

  const update = async (peer: string): Promise<void> => {
    const [measured, assumed] = [limits.get(peer), unchecked.get(peer)];
    const hasResult = await measurePeer(peer);
    dueAt.set(peer, clock.monotonic() + (hasResult ? REPEAT_MS : RETRY_MS));
    if (isStopped || (limits.get(peer) === measured && unchecked.get(peer) === assumed)) return;
    const all = Object.fromEntries([...limits.keys(), ...unchecked.keys()].map((each) => [each, limitOf(each)]));
    logger.info("path to another node has a new MTU", { peer, bytes: all[peer] ?? "as its route" });
    onChange(all);
    replaceFile(file, Buffer.from(JSON.stringify(Object.fromEntries(limits))));
  };

  return {
    async measure() {
      if (isBusy) return;
      isBusy = true;
      const warn = (error: unknown): void =>
        logger.warn("failed to record the MTU of the path to another node", { error });
      await Promise.all(duePeers().map((peer) => update(peer).catch(warn)));
      isBusy = false;
    },
    containerAnswered(peer, taskId, address) {
      // Without a task, the node itself has sent the ping.
      if (taskId !== "") containerDetours.set(peer, { ns: containerNs(taskId), source: "", address, taskId });
    },
    stop() {
      isStopped = true;
    },
  };
};
