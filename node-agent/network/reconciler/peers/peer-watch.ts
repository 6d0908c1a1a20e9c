// Watches the hosts whose backends this node uses, and reports those that stop answering (docs/design/peer-watch.md).
import type { Clock } from "#base/clock.ts";
import type { Logger } from "#base/log.ts";
import { emptyView, type View } from "#node-agent/cluster/session/view.ts";
import { Detector, ROUND_MS } from "#node-agent/network/reconciler/peers/detector.ts";
import type { HostPings } from "#node-agent/network/reconciler/peers/host-pings.ts";
import { type MeshAddresses, targetsIn } from "#node-agent/network/reconciler/peers/targets.ts";

export type PeerCounts = {
  /** Watched hosts by state. */
  readonly peers: Readonly<Record<string, number>>;
  readonly suspicions: number;
};

/** Hosts are named by the advertised address of their node. */
export type PeerWatch = {
  /** Also watches these few hosts, in every round. Replaces those of the previous call. */
  watchAlso(hosts: readonly string[]): void;
  /** The hosts whose kernel has answered before, and does not now. */
  silent(): readonly string[];
  /** Adds a listener for changes of `silent`. */
  onChange(listener: (silent: readonly string[]) => void): void;
  update(view: View, ownHost: string): void;
  /** Reports that a container on this host has answered. If the host is silent, it only refuses pings. */
  containerAnswered(host: string): void;
  counts(): PeerCounts;
  /** Watches nothing until the next `update`. */
  stop(): void;
};

export const createPeerWatch = (pings: HostPings, clock: Clock, logger: Logger): PeerWatch => {
  const detector = new Detector();
  const listeners: ((silent: readonly string[]) => void)[] = [];
  let view = emptyView;
  /** Empty while the watch is stopped. */
  let ownHost = "";
  let preferred: readonly string[] = [];
  let mesh: MeshAddresses | undefined;
  /** The targets are found in the next step, once for all views that arrive until then. */
  let isStale = false;
  let silent: ReadonlySet<string> = new Set();
  let suspicions = 0;
  let cancel: (() => void) | undefined;

  const findTargets = (): void => {
    const targets = targetsIn(view, ownHost);
    const others = preferred.filter((host) => host !== ownHost);
    detector.watch(targets.hosts, others, targets.neighbours);
    mesh = targets.mesh;
    isStale = false;
  };

  const report = (answers: readonly string[]): void => {
    const suspects = new Set(detector.suspects());
    const added = [...suspects].filter((host) => !silent.has(host));
    if (added.length === 0 && suspects.size === silent.size) return;
    const back = [...new Set(answers)].filter((host) => silent.has(host));
    if (added.length > 0) logger.warn("nodes stopped answering pings, avoiding their backends", { hosts: added });
    if (back.length > 0) logger.info("nodes answer pings again", { hosts: back });
    suspicions += added.length;
    silent = suspects;
    for (const listener of listeners) listener([...silent]);
  };

  const step = (): void => {
    const now = clock.monotonic();
    if (isStale) findTargets();
    const answers = pings.read();
    for (const host of answers) detector.answered(host, now);
    for (const ping of detector.step(now)) if (!pings.send(ping, mesh)) detector.forget(ping.address);
    const delayMs = detector.delayMs(now);
    // A timer may fire a millisecond early, which would cost another step.
    cancel = delayMs === undefined ? undefined : clock.after(delayMs + 1, step);
    if (cancel === undefined) pings.close();
    report(answers);
  };

  const markStale = (): void => {
    isStale = true;
    if (ownHost !== "") cancel ??= clock.after(ROUND_MS, step);
  };

  return {
    update(next, host) {
      const hasChanged = next.endpoints !== view.endpoints || host !== ownHost;
      view = next;
      ownHost = host;
      if (hasChanged) markStale();
    },
    watchAlso(hosts) {
      preferred = hosts;
      markStale();
    },
    containerAnswered(host) {
      if (!silent.has(host)) return;
      logger.info("containers of a suspected node answer, using its backends again", { host });
      detector.forget(host);
    },
    silent: () => [...silent],
    onChange: (listener) => void listeners.push(listener),
    counts: () => ({ peers: detector.counts(), suspicions }),
    stop() {
      cancel?.();
      cancel = undefined;
      view = emptyView;
      ownHost = "";
      preferred = [];
      silent = new Set();
      findTargets();
      pings.close();
    },
  };
};
