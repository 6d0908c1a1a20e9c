// Shared by all parts of a simulated run.

import type { Clock } from "#base/clock.ts";
import { type Logger, silentLogger } from "#base/log.ts";
import type { Random } from "#base/random.ts";
import type { BackupSnapshot } from "#proto/gen/types.ts";
import type { FaultMix } from "#test-cluster/simulators/control-plane/fault-mix.ts";
import type { Links } from "#test-cluster/simulators/control-plane/links.ts";
import type { Actor } from "#test-cluster/simulators/kit/event-heap.ts";
import type { Trace } from "#test-cluster/simulators/kit/trace.ts";
import type { VirtualTime } from "#test-cluster/simulators/kit/virtual-time.ts";

export type World = {
  readonly time: VirtualTime;
  readonly trace: Trace;
  /** The source of random generators for managers and hosts. Fork it instead of drawing from it. */
  readonly random: Random;
  readonly mix: FaultMix;
  readonly links: Links;
  /** The contents of the repository for backups, oldest first. */
  readonly snapshots: BackupSnapshot[];
  /** Set when the phase with faults has ended. */
  healed: boolean;
  violate(property: string, detail: string): void;
  note(text: string): void;
};

/** The wall-clock time at the start of every run, in ms. */
export const EPOCH = 1_700_000_000_000;

/** Shorter timers might not advance the simulated clock, because of its limited floating-point precision. */
const SHORTEST_TIMER_MS = 0.05;

export const newActor = (name: string): Actor => ({ name, dead: false, pausedUntil: 0 });

/** A clock whose timers stop when the actor dies. `skewMs` is added to its wall-clock time. */
export const clockOf = ({ time }: World, actor: Actor, skewMs: () => number): Clock => ({
  now: () => Math.round(EPOCH + time.now + skewMs()),
  monotonic: () => time.now,
  after: (ms, callback) => time.after(Math.max(ms, SHORTEST_TIMER_MS), actor, callback),
});

/** A logger that adds the constant text of warnings and errors to the trace. */
export const loggerOf = (world: World, actor: Actor): Logger => {
  const log = (message: string): void => {
    if (!actor.dead) world.note(`${actor.name} logs: ${message}`);
  };
  const logger: Logger = { ...silentLogger, warn: log, error: log, with: () => logger };
  return logger;
};
