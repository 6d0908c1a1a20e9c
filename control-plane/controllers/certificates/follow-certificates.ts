// The leader component that keeps a certificate for each host of the routes. A host has either a timer or one running step.
import { sameData } from "#base/same-data.ts";
import { sleepWith } from "#base/sleep.ts";
import type { StateBatch, StateEvent } from "#control-plane/state/types.ts";
import type { LeaderComponent } from "#control-plane/store/leadership.ts";
import type { Service } from "#proto/gen/types.ts";
import { routesOf } from "#proto/model/route.ts";
import { type CertificateOptions, createActions } from "./actions.ts";
import { Demand } from "./demand.ts";
import { stepForUnused, stepForUsed } from "./plan.ts";
import { type Authority, acmeSettings } from "./settings.ts";

const RETRY_MS = 5_000;
/** Certificates expire by the wall clock, and timers don't notice when that is set or the machine is suspended. */
const LONGEST_SLEEP_MS = 3_600_000;

type Following = { update(events: readonly StateEvent[]): void; stop(): void };

const followHosts = (options: CertificateOptions, settings: Authority | undefined): Following => {
  const { clock, logger } = options;
  const { state } = options.replicated;
  const ended = new AbortController();
  const act = createActions(options, ended.signal);
  const sleep = sleepWith(clock);
  const demand = new Demand(state, settings);
  /** For each host that is followed: interrupts its wait or its step. */
  const interrupts = new Map<string, AbortController>();
  const acting = new Set<string>();

  const follow = async (host: string): Promise<void> => {
    while (!ended.signal.aborted) {
      const stored = state.get("certificate", host);
      const source = demand.sourceOf(host);
      const step = source ? stepForUsed(host, stored, source, clock.now()) : stepForUnused(stored);
      if (step === undefined) break;
      const interrupt = new AbortController();
      const { signal } = interrupt;
      interrupts.set(host, interrupt);
      try {
        // Even a step that is due waits for a turn of its own, because this may run while a command is applied.
        const waitMs = Math.max(0, step.at - clock.now());
        await sleep(Math.min(waitMs, LONGEST_SLEEP_MS), signal);
        if (waitMs > 0 || signal.aborted) continue;
        acting.add(host);
        await act(step.action, { host, authority: source?.authority, signal }).finally(() => acting.delete(host));
      } catch (error) {
        if (!signal.aborted) logger.warn("failed to update a certificate, retrying", { host, error });
        await sleep(RETRY_MS, signal);
      }
    }
    interrupts.delete(host);
  };

  const review = (host: string): void => {
    if (interrupts.has(host)) interrupts.get(host)!.abort();
    else void follow(host);
  };

  const reviewRoutes = (service: Service | undefined): void => {
    for (const { host } of routesOf(service)) for (const name of demand.update(host)) review(name);
  };

  for (const service of state.routedServices()) reviewRoutes(service);
  for (const { id } of state.all("certificate")) if (!interrupts.has(id)) review(id);

  return {
    update(events) {
      for (const { table, object, previous } of events) {
        if (table === "service") for (const service of [previous, object]) reviewRoutes(service);
        if (table !== "certificate") continue;
        // A write for former settings may be committed late. A host that is acting plans again afterwards.
        for (const host of [object.id, ...demand.coveredBy(object.id)]) if (!acting.has(host)) review(host);
      }
    },
    stop() {
      ended.abort();
      for (const interrupt of interrupts.values()) interrupt.abort();
    },
  };
};

export const followCertificates = (options: CertificateOptions): LeaderComponent => {
  let following: Following | undefined;
  let settings: Authority | undefined;
  let unwatch = (): void => {};

  const restart = (): void => {
    following?.stop();
    settings = acmeSettings(options.replicated.state);
    following = followHosts(options, settings);
  };

  const changesSettings = ({ table }: StateEvent): boolean =>
    (table === "cluster" || table === "file") && !sameData(settings, acmeSettings(options.replicated.state));

  const onBatch = ({ events, restored }: StateBatch): void => {
    if (restored || events.some(changesSettings)) restart();
    else following!.update(events);
  };

  return {
    start() {
      restart();
      unwatch = options.replicated.state.watch(onBatch);
    },
    stop() {
      unwatch();
      following?.stop();
    },
  };
};
