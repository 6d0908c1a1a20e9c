// Keeps the faults of the node view in the namespaces of this node's containers.
//
// The managers say how long a fault has left, not when it ends, so wall clocks don't matter. The node notes the end by its
// monotonic clock, and never moves it to a later time. A file keeps these deadlines for the next agent. Without the file, the
// kernel has nothing of any fault, and there is nothing to do.

import { EventEmitter, once } from "node:events";
import { attempt } from "#base/attempt.ts";
import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import { Mutex } from "#base/flow-control/mutex.ts";
import type { Logger } from "#base/log.ts";
import { readReplacedFile, removeReplacedFile, replaceFile } from "#base/node/replaced-file.ts";
import type { FaultError, WantedFaults } from "#net/exec/fault-writer.ts";
import { containerNs } from "#net/model/ifname.ts";
import type { ContainerFault } from "#net/plan/faults.ts";
import type { View } from "#node-agent/cluster/session/view.ts";
import { addressesFor } from "#node-agent/network/faults/peers.ts";
import type { ConfirmFaultRequest } from "#proto/gen/fault.ts";
import { isAtEnd } from "#proto/model/fault.ts";
import { faultKey } from "#proto/node-view/keys.ts";

const RETRY_MS = 5_000;

export type FaultInjector = {
  update(view: View): void;
  /** Must be called when namespaces or interfaces may be new. Logs errors. See `FaultWriter` for `rewrite`. */
  refresh(rewrite?: boolean): Promise<unknown>;
  /** Resolves when the fault is in force, or gone. Rejects with the kernel's reason. */
  confirm(request: ConfirmFaultRequest, signal: AbortSignal): Promise<void>;
  /** Leaves the faults in the kernel. */
  stop(): void;
};

export type FaultInjectorOptions = {
  readonly file: string;
  /** `monotonic` must be that of `ContainerFault.endsAt`. */
  readonly clock: Pick<Clock, "monotonic" | "after">;
  readonly bootId: string;
  readonly write: (wanted: WantedFaults, rewrite: boolean) => Promise<readonly FaultError[]>;
  readonly logger: Logger;
};

/** By the id of the fault. */
type Deadlines = ReadonlyMap<string, number>;

const readDeadlines = (file: string, bootId: string): Deadlines | undefined => {
  const bytes = readReplacedFile(file);
  if (bytes === undefined) return undefined;
  return attempt(() => new Map<string, number>(JSON.parse(bytes.toString())[bootId])) ?? new Map();
};

/** A saved view does not say how old it is, so it begins no fault. */
const deadlinesIn = ({ faults, isSaved }: View, known: Deadlines | undefined, now: number): Deadlines => {
  const deadlines = new Map(isSaved ? known : undefined);
  for (const { fault } of isSaved ? [] : faults.values())
    if (fault)
      deadlines.set(fault.id, Math.min(known?.get(fault.id) ?? Number.POSITIVE_INFINITY, now + fault.remainingMs));
  return deadlines;
};

const wantedFaults = ({ faults, tasks }: View, deadlines: Deadlines, now: number): WantedFaults => {
  const wanted = new Map<string, ContainerFault[]>();
  for (const [id, endsAt] of deadlines) {
    const assigned = faults.get(faultKey(id));
    if (assigned?.fault?.spec === undefined || endsAt <= now) continue;
    const { from, to: _to, ...effects } = assigned.fault.spec;
    for (const task of tasks.values()) {
      const peers = isAtEnd(from, task) ? addressesFor(task, assigned.peers) : [];
      const ns = containerNs(task.id);
      if (peers.length > 0) wanted.set(ns, [...(wanted.get(ns) ?? []), { ...effects, id, peers, endsAt }]);
    }
  }
  return wanted;
};

export const createFaultInjector = ({ file, clock, bootId, write, logger }: FaultInjectorOptions): FaultInjector => {
  const updates = new EventEmitter().setMaxListeners(0);
  let view: View | undefined;
  /** Undefined while the kernel has nothing of any fault. */
  let deadlines = readDeadlines(file, bootId);
  let saved = deadlines;
  let cancelTimer = (): void => {};
  let mustRewrite = false;

  const writeNow = async (now: number): Promise<readonly FaultError[]> => {
    if (view === undefined || deadlines === undefined) return [];
    if (saved !== deadlines) replaceFile(file, Buffer.from(JSON.stringify({ [bootId]: [...deadlines] })));
    saved = deadlines;
    const rewrite = mustRewrite;
    mustRewrite = false;
    const errors = await write(wantedFaults(view, deadlines, now), rewrite);
    if (errors.length === 0 && saved === deadlines && deadlines.size === 0) {
      removeReplacedFile(file);
      deadlines = undefined;
    }
    return errors;
  };

  const run = new Mutex().shared(async (): Promise<readonly FaultError[]> => {
    const now = clock.monotonic();
    const errors = await writeNow(now).catch((error) => [{ ns: "", message: TswarmError.from(error).message }]);
    cancelTimer();
    if (view === undefined) return errors;
    const times = [...(deadlines?.values() ?? [])].filter((endsAt) => endsAt > now);
    if (errors.length > 0) {
      logger.warn("failed to apply injected faults, retrying", { count: errors.length, first: errors[0] });
      times.push(now + RETRY_MS);
    }
    if (times.length > 0)
      cancelTimer = clock.after(Math.max(Math.min(...times) - clock.monotonic(), 1), () => void refresh());
    return errors;
  });

  /** Calls during a run share the next one. */
  const refresh = async (rewrite = false): Promise<readonly FaultError[]> => {
    if (deadlines === undefined) return [];
    mustRewrite ||= rewrite;
    return run();
  };

  return {
    refresh,
    update(next) {
      const isSame = next.faults === view?.faults;
      view = next;
      if (isSame || (deadlines === undefined && next.faults.size === 0)) return;
      deadlines = deadlinesIn(next, deadlines, clock.monotonic());
      void refresh();
      updates.emit("faults");
    },
    async confirm({ id, removed }, signal) {
      while ((deadlines?.has(id) ?? false) === removed) await once(updates, "faults", { signal });
      const failed = (await refresh()).find(({ ids }) => ids?.includes(id) ?? true);
      if (failed) throw new TswarmError("unsupported", failed.message);
    },
    stop() {
      view = undefined;
      cancelTimer();
    },
  };
};
