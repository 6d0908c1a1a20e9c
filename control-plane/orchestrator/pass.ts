import type { ReadTx, Tx, WriteContext } from "#control-plane/state/types.ts";
import type { Service, Task } from "#proto/gen/types.ts";
import type { ClassifiedSlot } from "./classify.ts";
import type { Step } from "./steps.ts";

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
  /** The ids of those new tasks that don't work yet. */
  readonly starting: ReadonlySet<string>;
  has(number: number): boolean;
};

export const NONE_OMITTED: OmittedSlots = {
  size: 0,
  counts: { current: 0, outdated: 0, new: 0 },
  starting: new Set(),
  has: () => false,
};

/** What decisions about one service may read. It offers no way to write. */
export type View = {
  readonly tx: ReadTx;
  readonly ctx: Pick<WriteContext, "now">;
  readonly service: Service;
  /** By the id of the running task that should be replaced. */
  readonly imageWaits?: ReadonlyMap<string, ImageWait>;
  readonly omitted: OmittedSlots;
  /** The status and the outdated tasks are those of a rotation, see rollout/rotation.ts. */
  readonly isRotation?: true;
  /** The service's tasks in all other slots, including writes of this run. */
  tasks(): readonly Task[];
  /** The same tasks, grouped by slot. */
  slots(): ReadonlyMap<number, ClassifiedSlot>;
  /** Schedules another run for this service at this time (ms), unless it is Infinity. */
  wake(at: number): void;
  /** Schedules another run for this service for when nodes or their free resources change, but not before this time (ms). */
  awaitRoom(notBefore?: number): void;
};

/** One service in one run of the orchestrator. */
export type Pass = Omit<View, "tx" | "ctx"> & {
  readonly tx: Tx;
  readonly ctx: WriteContext;
  /** Writes the plan of the slot with this number. */
  apply(slot: number, steps: readonly Step[]): void;
  /** The run has reached its write limit, and leaves the other slots to the next run. */
  isFull(): boolean;
};

/** The part of a pass that works without the service: it may have been removed, and standalone containers have none. */
export type TaskPass = Omit<Pass, "service" | "slots" | "apply">;
