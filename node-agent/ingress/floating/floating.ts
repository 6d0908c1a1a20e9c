// The agent's part in floating addresses. It finds those on the host's LANs, runs the thread that competes for them, and
// describes the outcome. Nothing runs while the cluster has none.
import { once } from "node:events";
import { isDeepStrictEqual } from "node:util";
import { Worker } from "node:worker_threads";
import type { Clock } from "#base/clock.ts";
import type { Logger } from "#base/log.ts";
import { createQueue } from "#base/queue.ts";
import type { Component, Supervised, Supervisor } from "#base/supervisor.ts";
import { watchNetns } from "#net/kernel/events.ts";
import type { ManagerAccess } from "#node-agent/cluster/membership/state/known-managers.ts";
import type { View } from "#node-agent/cluster/session/view.ts";
import type { FloatingStatus } from "#proto/gen/floating.ts";
import type { Report } from "./contender.ts";
import { createHooks } from "./hooks.ts";
import { mayChangePlacements, type Placement, readPlacements } from "./placement.ts";
import type { Candidacy } from "./worker.ts";

const WORKER = new URL(import.meta.resolve("#node-agent/ingress/floating/worker.ts"));

export type FloatingOptions = {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly supervisor: Pick<Supervisor, "keep">;
  readonly hostname: () => string;
  /** Called when the result of `status` has changed. */
  readonly onChange: () => void;
};

export type Floating = {
  /** Returns `applied` with an addition: the node becomes a candidate only when it has applied a view, and so serves its ports. */
  update(view: Pick<View, "floating">, applied: () => void): () => void;
  setAccess(access: ManagerAccess | undefined): void;
  status(): FloatingStatus | undefined;
  /** Hands the addresses over to other nodes. */
  stop(): Promise<void>;
};

const startThread = (onReport: (report: Report) => void, onError: (error: unknown) => void) => {
  const worker = new Worker(WORKER).on("message", onReport);
  const ended = once(worker, "exit").then(
    ([code]) => onError(new Error(`its thread ended with code ${code}`)),
    onError,
  );
  return { ended, send: (candidacy: Candidacy | null) => worker.postMessage(candidacy) };
};

/** Collects and logs what becomes of each address, and has the hook run for those that are held. */
const createOutcomes = ({ clock, logger, hostname, onChange }: FloatingOptions) => {
  const since = new Map<string, number>();
  const problems = new Map<string, string>();
  let placements: readonly Placement[] = [];
  let hook: string | undefined;
  let status: FloatingStatus | undefined;
  const publish = (): void => {
    const next: FloatingStatus = {
      addresses: [...since.keys()],
      since: Object.fromEntries(since),
      problems: {},
      hookErrors: hooks.errors(),
    };
    for (const { address, problem: ofLink } of placements) {
      const problem = ofLink || problems.get(address);
      if (!problem) continue;
      next.problems[address] = problem;
      if (problem !== status?.problems[address]) logger.warn("floating address has a problem", { address, problem });
    }
    const before = status;
    status = since.size + Object.keys(next.problems).length > 0 ? next : undefined;
    if (!isDeepStrictEqual(status, before)) onChange();
  };
  const hooks = createHooks({ clock, logger, hostname, onChange: publish });
  return {
    status: () => status,
    place(next: readonly Placement[], nextHook: string | undefined): void {
      placements = next;
      hook = nextHook;
      hooks.follow(hook, since.keys());
      publish();
    },
    report({ address, isHeld, problem, reason }: Report): void {
      if (isHeld && !since.has(address)) {
        since.set(address, clock.now());
        logger.info("floating address acquired", { address });
      }
      if (!isHeld && since.delete(address)) logger.info("floating address released", { address, reason });
      problems.set(address, problem);
      hooks.follow(hook, since.keys());
      publish();
    },
    clear(): void {
      since.clear();
      problems.clear();
      placements = [];
      hooks.follow(undefined, []);
      publish();
    },
  };
};

export const createFloating = (options: FloatingOptions): Floating => {
  const outcomes = createOutcomes(options);
  let addresses: readonly string[] = [];
  let hook: string | undefined;
  let access: ManagerAccess | undefined;
  let hasApplied = false;
  let isStopped = false;
  let running: Supervised | undefined;
  let transitions = Promise.resolve();
  let wake = (): void => {};

  const compete: Component = async (signal) => {
    const changes = createQueue<void>();
    signal.addEventListener("abort", changes.end);
    wake = () => {
      if (changes.size === 0) changes.push();
    };
    const events = watchNetns(null, ["link", "addr", "route"], (event) => {
      if (mayChangePlacements(event, addresses)) wake();
    });
    let thread: ReturnType<typeof startThread> | undefined;
    try {
      wake();
      for await (const _ of changes) {
        const hasHook = hook !== undefined;
        const all = readPlacements(null, addresses, hasHook);
        outcomes.place(all, hook);
        const placements = all.filter(({ problem }) => problem === "");
        if (placements.length > 0) thread ??= startThread(outcomes.report, changes.fail);
        if (access) thread?.send({ ...access, placements, hasHook });
      }
    } finally {
      events.close();
      thread?.send(null);
      await thread?.ended;
      outcomes.clear();
    }
  };

  const reconcile = (): void => {
    transitions = transitions.then(async () => {
      if (hasApplied && !isStopped && access !== undefined && addresses.length > 0) {
        running ??= options.supervisor.keep("floating addresses", compete);
        wake();
        return;
      }
      await running?.stop();
      running = undefined;
    });
  };

  return {
    status: outcomes.status,
    update(view, applied) {
      const before = [addresses, hook];
      const setting = view.floating.values().next().value;
      addresses = setting?.addresses ?? [];
      hook = setting?.hook || undefined;
      if (!isDeepStrictEqual([addresses, hook], before)) reconcile();
      if (hasApplied || addresses.length === 0) return applied;
      return () => {
        hasApplied = true;
        reconcile();
        applied();
      };
    },
    setAccess(next) {
      if (isDeepStrictEqual(next, access)) return;
      access = next;
      if (access === undefined) hasApplied = false;
      reconcile();
    },
    stop() {
      isStopped = true;
      reconcile();
      return transitions;
    },
  };
};
