// The network between hosts. While a link is cut, messages on their way are held back, as with TCP, and arrive after
// the cut.
import type { Random } from "#base/random.ts";
import { between, chance } from "#test-cluster/simulators/kit/draw.ts";
import type { Actor } from "#test-cluster/simulators/kit/event-heap.ts";
import type { VirtualTime } from "#test-cluster/simulators/kit/virtual-time.ts";

export type LinkMix = { readonly delayMs: number; readonly lateRate: number; readonly lateMs: number };

export class Links {
  readonly #time: VirtualTime;
  readonly #random: Random;
  readonly #mix: LinkMix;
  /** The number of active faults that cut each link. Keys are `from>to`. */
  readonly #cuts = new Map<string, number>();
  /** The same for faults that close only the managers' port. */
  readonly #closedPorts = new Map<string, number>();
  readonly #directions = new Map<string, Set<Direction>>();

  constructor(time: VirtualTime, random: Random, mix: LinkMix) {
    this.#time = time;
    this.#random = random;
    this.#mix = mix;
  }

  /** Whether messages of agents and managers pass. */
  passes(from: string, to: string): boolean {
    return from === to || (this.carriesData(from, to) && !this.#closedPorts.get(`${from}>${to}`));
  }

  /** Whether pings and the packets of containers pass. */
  carriesData(from: string, to: string): boolean {
    return from === to || !this.#cuts.get(`${from}>${to}`);
  }

  /** Cuts the link in one direction. Returns a function that repairs it. */
  cut(from: string, to: string): () => void {
    return this.#block(this.#cuts, from, to);
  }

  /** Like `cut`, only for the messages of agents and managers. */
  closePort(from: string, to: string): () => void {
    return this.#block(this.#closedPorts, from, to);
  }

  #block(counts: Map<string, number>, from: string, to: string): () => void {
    const key = `${from}>${to}`;
    counts.set(key, (counts.get(key) ?? 0) + 1);
    let isRepaired = false;
    return () => {
      if (isRepaired) return;
      isRepaired = true;
      counts.set(key, counts.get(key)! - 1);
      if (!this.passes(from, to)) return;
      for (const direction of this.#directions.get(key) ?? []) direction.flush();
    };
  }

  /** The delay of the next message in ms. */
  delay(from: string, to: string): number {
    if (from === to) return 0.05;
    const { delayMs, lateRate, lateMs } = this.#mix;
    const late = chance(this.#random, lateRate) ? this.#random.float() * lateMs : 0;
    return delayMs * between(this.#random, 0.3, 1.5) + late;
  }

  /** Opens one direction of a connection. Messages arrive in order. */
  direction(from: string, to: string, receiver: Actor): Direction {
    const key = `${from}>${to}`;
    const direction = new Direction(this.#time, this, from, to, receiver, () =>
      this.#directions.get(key)?.delete(direction),
    );
    let all = this.#directions.get(key);
    if (all === undefined) this.#directions.set(key, (all = new Set()));
    all.add(direction);
    return direction;
  }
}

export class Direction {
  readonly close: () => void;
  readonly #time: VirtualTime;
  readonly #links: Links;
  readonly #from: string;
  readonly #to: string;
  readonly #receiver: Actor;
  #onTheWay: { readonly at: number; readonly deliver: () => void }[] = [];
  /** Messages that have arrived. A paused receiver reads them later. */
  #arrived: (() => void)[] = [];
  #last = 0;

  constructor(time: VirtualTime, links: Links, from: string, to: string, receiver: Actor, close: () => void) {
    this.#time = time;
    this.#links = links;
    this.#from = from;
    this.#to = to;
    this.#receiver = receiver;
    this.close = close;
  }

  send(deliver: () => void): void {
    const time = this.#time;
    const at = Math.max(time.now + this.#links.delay(this.#from, this.#to), this.#last);
    this.#last = at;
    this.#onTheWay.push({ at, deliver });
    time.after(at - time.now, time.world, () => this.flush());
  }

  flush(): void {
    const time = this.#time;
    while (this.#onTheWay.length > 0 && this.#onTheWay[0]!.at <= time.now && this.#links.passes(this.#from, this.#to)) {
      this.#arrived.push(this.#onTheWay.shift()!.deliver);
      time.after(0, this.#receiver, () => this.#arrived.shift()?.());
    }
  }
}
