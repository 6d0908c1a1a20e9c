// Remembers how long the other side was silent although it was alive: the leader for a follower, and a majority for the
// leader. All times are in ticks.

/** The longest silence is halved after this many election timeouts without a longer one. */
const MEMORY_TIMEOUTS = 60;

export class Silences {
  now = 0;
  /** 0 if no recent silence came close to an election. */
  longest = 0;
  #heardAt: number | undefined;
  #halveAt = 0;
  readonly #electionTicks: number;
  readonly #outageTicks: number;

  /** @param outageTicks a longer silence was an outage, and says nothing about the load */
  constructor(electionTicks: number, outageTicks: number) {
    this.#electionTicks = electionTicks;
    this.#outageTicks = outageTicks;
  }

  tick(): void {
    if (++this.now === this.#halveAt) this.#remember(this.longest >> 1);
  }

  /** Must be called for each new leader: the time of an election is no silence. */
  restart(): void {
    this.#heardAt = undefined;
  }

  heard(at: number): void {
    const silence = at - (this.#heardAt ?? at);
    this.#heardAt = at;
    if (silence > this.longest && silence <= this.#outageTicks) this.#remember(silence);
  }

  #remember(silence: number): void {
    this.longest = 2 * silence > this.#electionTicks ? silence : 0;
    this.#halveAt = this.now + MEMORY_TIMEOUTS * this.#electionTicks;
  }
}
