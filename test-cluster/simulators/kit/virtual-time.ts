// Simulated time: a queue of events in one process, without real timers.
//
// Each event belongs to an actor: one run of a member's process, or the world around it. All promise callbacks that an
// event triggers run before the next event, and the events they schedule belong to the same actor. This makes it
// possible to stop or pause an actor as a whole.
import { type Actor, EventHeap, type QueuedEvent } from "#test-cluster/simulators/kit/event-heap.ts";

/** The simulated duration of one turn of the event loop. */
const TURN_MS = 0.01;
/** How often events of a paused actor check whether the pause is over. */
const PAUSE_LOOK_MS = 25;
/**
 * The step limit: the number of events in each period of simulated time. A loop of `setImmediate` takes twice as many.
 * The period is long, so that the bursts of correct code stay far below the limit.
 */
const MAX_STEPS = 500_000;
const PERIOD_MS = 10_000;
const realImmediate = globalThis.setImmediate;

/** The property that a run violates when it exceeds the step limit. */
export const STEP_LIMIT = "the run stays within the step limit";

/**
 * Runs all pending promise callbacks now, as Node does between two callbacks of its event loop. Waiting for a real turn
 * of that loop after each event would take longer than the code under test. Does nothing if called from within a
 * promise callback.
 */
const settlePromises: () => void = (process as unknown as { _tickCallback(): void })._tickCallback;

export class VirtualTime {
  /** Milliseconds since the start. */
  now = 0;
  readonly world: Actor = { name: "world", dead: false, pausedUntil: 0 };
  /** The actor whose event is running. */
  current: Actor = this.world;
  #heap = new EventHeap();
  #running = false;
  /** The period in which `#steps` events have run. */
  #period = 0;
  #steps = 0;
  readonly #violate: (property: string, detail: string) => void;

  /** `violate` is called if the events exceed the step limit. `run` then returns early. */
  constructor(violate: (property: string, detail: string) => void) {
    this.#violate = violate;
  }

  /**
   * Calls `run` after `ms`, later if the actor is paused, never if it is dead. Returns a function that cancels the
   * event.
   */
  after(ms: number, actor: Actor, run: () => void): () => void {
    const event: QueuedEvent = { time: this.now + ms, order: 0, actor, run };
    this.#heap.push(event);
    return () => {
      event.run = null;
    };
  }

  /**
   * Runs the rest of the world's event as `actor`: now, or when its pause is over. Must be the last call of the event.
   */
  as(actor: Actor, run: () => void): void {
    if (actor.dead) return;
    if (!this.#running || actor.pausedUntil > this.now) {
      this.after(0, actor, run);
      return;
    }
    this.current = actor;
    run();
  }

  /** Resolves after `ms`, later if the actor is paused, never if it dies. */
  wait(ms: number, actor: Actor): Promise<void> {
    return new Promise((resolve) => this.after(ms, actor, resolve));
  }

  /**
   * Runs events up to the time `end`. Calls `step` after each event with its actor, and stops early if it returns true.
   */
  run(end: number, step: (actor: Actor) => boolean): Promise<void> {
    // Start outside of any promise callback: within one, `settlePromises` does nothing.
    return new Promise((resolve, reject) => {
      realImmediate(() => {
        try {
          this.#run(end, step);
          resolve();
        } catch (error) {
          reject(error);
        }
      });
    });
  }

  /** Returns the number of steps in the current period, including this one. */
  #countStep(): number {
    const period = Math.floor(this.now / PERIOD_MS);
    if (period !== this.#period) {
      this.#period = period;
      this.#steps = 0;
    }
    return ++this.#steps;
  }

  #run(end: number, step: (actor: Actor) => boolean): void {
    globalThis.setImmediate = ((callback: (...args: unknown[]) => void, ...args: unknown[]) =>
      this.after(TURN_MS, this.current, () => callback(...args))) as unknown as typeof setImmediate;
    this.#running = true;
    try {
      settlePromises();
      for (let event = this.#heap.popUntil(end); event !== null; event = this.#heap.popUntil(end)) {
        const { actor, run } = event;
        if (run === null || actor.dead) continue;
        this.now = Math.max(this.now, event.time);
        if (actor.pausedUntil > this.now) {
          // Check again soon instead of at the end of the pause, because the pause may be shortened.
          event.time = Math.min(actor.pausedUntil, this.now + PAUSE_LOOK_MS);
          this.#heap.push(event);
          continue;
        }
        if (this.#countStep() > MAX_STEPS) {
          this.#violate(STEP_LIMIT, `over ${MAX_STEPS} events in ${PERIOD_MS} ms, the last of ${actor.name}`);
          return;
        }
        this.current = actor;
        run();
        const ran = this.current;
        // Events of the world resolve no promises.
        if (ran !== this.world) settlePromises();
        this.current = this.world;
        if (step(ran)) return;
      }
      this.now = end;
    } finally {
      this.#running = false;
      this.current = this.world;
      globalThis.setImmediate = realImmediate;
    }
  }
}
