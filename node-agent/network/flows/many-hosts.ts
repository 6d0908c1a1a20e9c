// Limits the servers outside of the cluster that have flows of their own. A crawler would have thousands.
import type { Flow } from "#proto/gen/control.ts";

/** Of one service or standalone container on this node. */
export const MAX_HOSTS = 32;
/** A host without packets for this time makes room for another one. */
const IDLE_MS = 60_000;

/** Returns a function that removes the host from the flows to all further servers, so that these have a common sum. */
export const createHostLimit = (monotonic: () => number): ((flows: readonly Flow[]) => Flow[]) => {
  /** When each host was last seen, by client. */
  const clients = new Map<string, Map<string, number>>();
  return (flows) => {
    const now = monotonic();
    for (const [client, hosts] of clients) {
      for (const [host, seenAt] of hosts) if (now - seenAt > IDLE_MS) hosts.delete(host);
      if (hosts.size === 0) clients.delete(client);
    }
    return flows.map((flow) => {
      const { from, to } = flow;
      if (from === undefined || to?.host === undefined) return flow;
      const hosts = clients.get(from.id) ?? new Map<string, number>();
      if (hosts.size >= MAX_HOSTS && !hosts.has(to.host)) return { ...flow, to: { ...to, host: undefined } };
      clients.set(from.id, hosts.set(to.host, now));
      return flow;
    });
  };
};
