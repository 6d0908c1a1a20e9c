// Decides which hosts to ping, and which of them are suspected to be lost (docs/design/peer-watch.md). Pure.
//
// The evidence is a number of unanswered pings, never a time. A watcher that stalls sends none, so it suspects nobody.

export const ROUND_MS = 200;
/** The time between pings to a host that has missed one. */
export const REPEAT_MS = 25;
/** Unanswered pings in a row that make a host a suspect. */
const MAX_MISSES = 13;
/** The pings that a host sends and gets in a round, besides preferred ones. In larger networks, hosts take turns. */
export const MAX_PER_ROUND = 50;
/** Beyond this, only preferred hosts are watched. Each takes one of the 1,024 entries of the kernel's neighbour table. */
const MAX_NEIGHBOURS = 500;
/** Hosts that get repeated pings at a time, and suspects per round. */
export const MAX_REPEATED = 16;
/** A host that has never answered is pinged this seldom after the first attempts, because its firewall may log each ping. */
const UNKNOWN_RETRY_MS = 5_000;
/** A host flaps if it has had two outages shorter than this, as when its firewall limits the rate of pings. */
const SHORT_OUTAGE_MS = 3_000;
const FLAP_MEMORY_MS = 60_000;
/** The additional pings of a flapping host are sent in rounds. */
const MAX_MISSES_FLAPPING = MAX_MISSES + SHORT_OUTAGE_MS / ROUND_MS;
/** A host that answers for less than this before a longer outage has a strict rate limit. Its silence then means nothing. */
const BRIEF_RETURN_MS = 1_000;

type Host = {
  readonly address: string;
  /** Pings since the last answer. */
  misses: number;
  pingedAt: number;
  /** Undefined: it has never answered. */
  answeredAt: number | undefined;
  shortOutageAt: number;
  flapsUntil: number;
  /** The end of its last outage. */
  returnedAt: number;
  exemptUntil: number;
};

export type Ping = {
  readonly address: string;
  /** The previous ping has no answer. */
  readonly isRepeat: boolean;
};

const newHost = (address: string): Host => ({
  address,
  misses: 0,
  pingedAt: -Infinity,
  answeredAt: undefined,
  shortOutageAt: -Infinity,
  flapsUntil: -Infinity,
  returnedAt: -Infinity,
  exemptUntil: -Infinity,
});

/** Returns the first hosts of a queue, and moves them to its end. */
const rotate = (queue: Set<Host>, count: number): Host[] => {
  const first = [...queue.values().take(count)];
  for (const host of first) {
    queue.delete(host);
    queue.add(host);
  }
  return first;
};

/** Times are monotonic milliseconds. */
export class Detector {
  readonly #hosts = new Map<string, Host>();
  readonly #queue = new Set<Host>();
  #preferred: readonly Host[] = [];
  /** The hosts of the last round. */
  #pinged: readonly Host[] = [];
  /** They have missed a ping, and get repeated ones. */
  readonly #late = new Set<Host>();
  readonly #suspects = new Set<Host>();
  #nextRoundAt = -Infinity;
  /** The fraction of the queue that is pinged in a round. */
  #share = 1;
  /** The fraction of a ping that the last round has left. */
  #credit = 0;

  /**
   * Replaces the watched hosts. Preferred ones are pinged in every round.
   * @param neighbours the number of other hosts on the same networks, which may all watch the same host
   */
  watch(addresses: Iterable<string>, preferred: readonly string[], neighbours: number): void {
    this.#share = Math.min(MAX_PER_ROUND / neighbours, 1);
    const wanted = new Set(neighbours > MAX_NEIGHBOURS ? preferred : [...addresses, ...preferred]);
    for (const [address, host] of this.#hosts) {
      if (wanted.has(address)) continue;
      this.forget(address);
      this.#hosts.delete(address);
      this.#queue.delete(host);
    }
    for (const address of wanted) {
      if (this.#hosts.has(address)) continue;
      const host = newHost(address);
      this.#hosts.set(address, host);
      this.#queue.add(host);
    }
    this.#preferred = preferred.map((address) => this.#hosts.get(address)!);
  }

  answered(address: string, now: number): void {
    const host = this.#hosts.get(address);
    if (host === undefined) return;
    if (host.misses >= MAX_MISSES && host.answeredAt !== undefined) {
      if (now - host.answeredAt < SHORT_OUTAGE_MS) {
        if (now - host.shortOutageAt < FLAP_MEMORY_MS) host.flapsUntil = now + FLAP_MEMORY_MS;
        host.shortOutageAt = now;
      } else if (host.answeredAt - host.returnedAt < BRIEF_RETURN_MS) host.exemptUntil = now + FLAP_MEMORY_MS;
      host.returnedAt = now;
    }
    this.forget(address);
    host.answeredAt = now;
  }

  /** Treats a host as if it had never answered, because its silence has turned out to mean nothing. */
  forget(address: string): void {
    const host = this.#hosts.get(address);
    if (host === undefined) return;
    host.misses = 0;
    host.answeredAt = undefined;
    this.#late.delete(host);
    this.#suspects.delete(host);
  }

  /** Returns the pings to send now. All answers that have arrived must be passed to `answered` first. */
  step(now: number): Ping[] {
    const round = now >= this.#nextRoundAt ? this.#beginRound(now) : [];
    for (const host of this.#late) {
      if (host.misses < MAX_MISSES) continue;
      this.#late.delete(host);
      if (now < host.exemptUntil) continue;
      if (now >= host.flapsUntil || host.misses >= MAX_MISSES_FLAPPING) this.#suspects.add(host);
    }
    const due = new Set([...round, ...this.#late.values().take(MAX_REPEATED)]);
    return [...due].map((host) => {
      host.pingedAt = now;
      return { address: host.address, isRepeat: host.misses++ > 0 };
    });
  }

  /** The time until the next step. Undefined while no host is watched. */
  delayMs(now: number): number | undefined {
    if (this.#hosts.size === 0) return undefined;
    return this.#late.size > 0 ? REPEAT_MS : Math.max(this.#nextRoundAt - now, REPEAT_MS);
  }

  suspects(): string[] {
    return [...this.#suspects].map(({ address }) => address);
  }

  counts(): { answering: number; suspected: number; unknown: number } {
    const unknown = [...this.#queue].filter(({ answeredAt }) => answeredAt === undefined).length;
    const suspected = this.#suspects.size;
    return { answering: this.#hosts.size - unknown - suspected, suspected, unknown };
  }

  #beginRound(now: number): readonly Host[] {
    for (const host of this.#pinged)
      if (host.misses > 0 && host.answeredAt !== undefined && !this.#suspects.has(host)) this.#late.add(host);
    const isDue = ({ answeredAt, misses, pingedAt }: Host): boolean =>
      answeredAt !== undefined || misses < MAX_MISSES || now - pingedAt >= UNKNOWN_RETRY_MS;
    const count = this.#credit + this.#queue.size * this.#share;
    this.#credit = count % 1;
    const hosts = [
      ...this.#preferred,
      ...rotate(this.#queue, Math.floor(count)),
      ...rotate(this.#suspects, MAX_REPEATED),
    ];
    this.#pinged = hosts.filter(isDue);
    this.#nextRoundAt = now + ROUND_MS;
    return this.#pinged;
  }
}
