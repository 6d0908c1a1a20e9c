// Watches the hosts that the leader names, and reports those that are silent (docs/design/lost-nodes.md). It also notices the
// loss of the leader's own host, long before the session's heartbeat would.
import type { Clock } from "#base/clock.ts";
import { sameData } from "#base/same-data.ts";
import type { SilentHosts, WatchHosts } from "#proto/gen/dispatcher.ts";

/**
 * A host that is silent for longer is not reported. If its node is still up then, only the probes are blocked, which a new
 * leader would not know.
 */
const REPORT_FOR_MS = 10_000;
/** A leader whose host is silent has this long to answer a heartbeat. An election takes about as long. */
const LEADER_ANSWER_MS = 600;

/** Probes hosts by their advertised addresses. */
export type HostProbes = {
  watchAlso(hosts: readonly string[]): void;
  /** The listener gets the hosts that have answered before, and don't now. */
  onChange(listener: (silent: readonly string[]) => void): void;
};

export type WitnessStream = {
  report(hosts: SilentHosts): void;
  sendHeartbeat(): void;
  onLeaderLost(isStillSilent: () => boolean): void;
};

/** Outlasts streams and sessions, so that the probes continue during an election. */
export class Witness {
  readonly #clock: Clock;
  readonly #probes: HostProbes;
  #silentSince = new Map<string, number>();
  #current: { readonly hosts: WatchHosts; readonly stream: WitnessStream } | undefined;
  #reported: readonly string[] = [];
  #cancelLeaderCheck: (() => void) | undefined;

  constructor(clock: Clock, probes: HostProbes) {
    this.#clock = clock;
    this.#probes = probes;
    probes.onChange((silent) => this.#onChange(silent));
  }

  /** Handles the leader's message, and answers it. */
  watch(hosts: WatchHosts, stream: WitnessStream): void {
    this.#current = { hosts, stream };
    this.#probes.watchAlso([...new Set([...hosts.addrs, hosts.leaderAddr])].filter((addr) => addr !== ""));
    this.#report(true);
  }

  /** Must be called for each message from the leader. */
  leaderHeard(): void {
    this.#cancelLeaderCheck?.();
    this.#cancelLeaderCheck = undefined;
  }

  streamEnded(stream: WitnessStream): void {
    if (this.#current?.stream !== stream) return;
    this.#cancelLeaderCheck?.();
    this.#current = undefined;
  }

  /** Ends the probes until the next `watch`. */
  stop(): void {
    this.#probes.watchAlso([]);
  }

  #report(wasAsked: boolean): void {
    const { hosts, stream } = this.#current!;
    const oldest = this.#clock.monotonic() - REPORT_FOR_MS;
    const addrs = hosts.addrs.filter((addr) => (this.#silentSince.get(addr) ?? oldest) > oldest);
    if (wasAsked || !sameData(addrs, this.#reported)) stream.report({ sequence: hosts.sequence, addrs });
    this.#reported = addrs;
  }

  #onChange(silent: readonly string[]): void {
    const former = this.#silentSince;
    const now = this.#clock.monotonic();
    this.#silentSince = new Map(silent.map((addr) => [addr, former.get(addr) ?? now]));
    if (this.#current === undefined) return;
    this.#report(false);
    const { hosts, stream } = this.#current;
    const isSilent = (addr: string): boolean => this.#silentSince.has(addr);
    if (former.has(hosts.leaderAddr) || !isSilent(hosts.leaderAddr)) return;
    stream.sendHeartbeat();
    this.#cancelLeaderCheck?.();
    this.#cancelLeaderCheck = this.#clock.after(LEADER_ANSWER_MS, () => {
      // If all hosts are silent, this one is cut off. Its session is then the fastest way back.
      if (isSilent(hosts.leaderAddr) && !hosts.addrs.every(isSilent))
        stream.onLeaderLost(() => isSilent(hosts.leaderAddr));
    });
  }
}
