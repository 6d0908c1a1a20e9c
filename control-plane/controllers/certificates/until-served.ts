// Lets a command end when its routes can be used.
import type { Clock } from "#base/clock.ts";
import type { Dispatcher } from "#control-plane/nodes/dispatcher/dispatcher.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { ReplicatedState } from "#control-plane/store/replicated-state.ts";
import type { Route } from "#proto/gen/route.ts";
import { isReady } from "#proto/model/node.ts";
import { untilNodesCaughtUp } from "./nodes.ts";
import { routeCertificate } from "./route-certificate.ts";

/** For certificates, and again for the nodes. */
const LIMIT_MS = 10_000;

const isAwaited = (tx: ReadTx, route: Route, hosts: ReadonlySet<string>): boolean => {
  const certificate = routeCertificate(tx, route);
  return certificate?.ordering === true && (certificate.source === "local" || hosts.has(route.host));
};

const lacksProxy = (tx: ReadTx, nodeId: string): boolean => {
  const node = tx.get("node", nodeId);
  return isReady(node) && node?.proxy === undefined;
};

/**
 * Waits for the proxies' addresses and for certificates of the local CA, and then for the proxies. Returns the names of late nodes.
 * @param awaitedHosts the only hosts for which it waits for an authority too
 */
export const untilServed = async (
  state: ReplicatedState["state"],
  routes: readonly Route[],
  dispatcher: Pick<Dispatcher, "caughtUp">,
  clock: Clock,
  signal: AbortSignal,
  awaitedHosts: ReadonlySet<string> = new Set(),
): Promise<string[]> => {
  const pending = [...routes];
  const unaddressed = routes.length > 0 && state.ingressNetwork() ? [...state.all("node")].map(({ id }) => id) : [];
  const { promise, resolve } = Promise.withResolvers<void>();
  const check = (): void => {
    while (pending.length > 0 && !isAwaited(state, pending.at(-1)!, awaitedHosts)) pending.pop();
    while (unaddressed.length > 0 && !lacksProxy(state, unaddressed.at(-1)!)) unaddressed.pop();
    if (pending.length + unaddressed.length === 0 || signal.aborted) resolve();
  };
  check();
  const stops = [state.watch(check), clock.after(LIMIT_MS, resolve)];
  await promise;
  for (const stop of stops) stop();
  return untilNodesCaughtUp(state, dispatcher, clock, signal, LIMIT_MS);
};
