import type { Tx, WriteContext } from "#control-plane/state/types.ts";
import type { Service, Task } from "#proto/gen/types.ts";
import type { Slot } from "./slot.ts";

/** The node of a replacement is getting its images, or has failed to. See controllers/image-gate.ts. */
export type ImageWait = { readonly error?: string };

/**
 * The task of an idle slot has run for a while, with the `current` spec or an `outdated` one. Or it is `new`: the first task
 * of its slot, which may still be starting, in a service that is not being updated.
 */
export type IdleKind = "current" | "outdated" | "new";

/** The slots that a run leaves out, see idle-slots.ts. Each has one live task. */
export type OmittedSlots = {
  readonly size: number;
  readonly counts: Readonly<Record<IdleKind, number>>;
  has(number: number): boolean;
};

/** One service in one run of the orchestrator. All stages share it, and each sees the writes of the earlier ones. */
export type Pass = {
  readonly tx: Tx;
  readonly ctx: WriteContext;
  readonly service: Service;
  /** By the id of the running task that should be replaced. */
  readonly imageWaits?: ReadonlyMap<string, ImageWait>;
  readonly omitted: OmittedSlots;
  /** The service's tasks in all other slots, including writes of this run. */
  tasks(): readonly Task[];
  /** The same tasks, grouped by slot. */
  slots(): ReadonlyMap<number, Slot>;
  /** The run has reached its write limit. The current stage stops after this slot; the rest is left to the next run. */
  isFull(): boolean;
  /** Schedules another run for this service at this time (ms). */
  wake(at: number): void;
  /** Schedules another run for this service for when nodes or their free resources change. */
  awaitRoom(): void;
};

/** The part of a pass that works without the service: it may have been removed, and standalone containers have none. */
export type TaskPass = Omit<Pass, "service" | "slots">;
