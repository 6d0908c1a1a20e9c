// What has failed in the last seconds. Counting misses clients that try rarely, give up within a second, or hang already.
// These are only suspicions: the cause may be gone, or an answer on its way.
import { BoundedMap } from "#base/bounded-map.ts";
import { PROTOCOLS } from "#net/codec/packet.ts";
import { addressKey, type FlowCount } from "#net/flows/counts.ts";
import { hasProbeUsed } from "#net/probe/used-ports.ts";
import type { AgedAttempt } from "#node-agent/network/flows/attempts.ts";
import type { Flow } from "#proto/gen/control.ts";
import { flowKey } from "#proto/model/flow-sums.ts";

const RECENT_MS = 30_000;
/** A client that is refused, or finds no name, loses no time with waiting. */
const RECENT_ANSWER_MS = 10_000;
/** A single refusal or unknown name is usual while services start, and when people try something. */
const REPEATED_MS = 1_500;
/** For each client, so that a port scan displaces no other one. */
const MAX_FLOWS = 16;
/** The longest time between the start of a probe and the reading that has its last packet. */
const PROBE_MS = 6_000;

export type RecentFailures = {
  add(flow: Flow, ageMs: number): void;
  all(): Flow[];
};

export const createRecentFailures = (monotonic: () => number): RecentFailures => {
  const clients = new Map<string, Map<string, { readonly flow: Flow; readonly until: number }>>();
  return {
    add(flow, ageMs) {
      if (flow.port === 0 || (flow.unanswered === 0 && flow.failingMs < REPEATED_MS)) return;
      const until = monotonic() - ageMs + (flow.unanswered > 0 ? RECENT_MS : RECENT_ANSWER_MS);
      const client = `${flow.from?.id} ${flow.to?.kind}`;
      const known = clients.get(client) ?? new BoundedMap(MAX_FLOWS);
      const key = flowKey(flow);
      if (until <= Math.max(monotonic(), known.get(key)?.until ?? 0)) return;
      clients.set(client, known.set(key, { flow, until }));
    },
    all() {
      for (const [client, known] of clients) {
        for (const [key, { until }] of known) if (until <= monotonic()) known.delete(key);
        if (known.size === 0) clients.delete(client);
      }
      return [...clients.values()].flatMap((known) => [...known.values()].map(({ flow }) => flow));
    },
  };
};

/** For some seconds, clients still try the address of a task that has ended. */
const INSISTS = { attempts: 3, forMs: 10_000, lastMs: 5_000 } as const;

/** Whether these attempts to one server have gone on for long, and still do. */
export const isInsistent = (attempts: readonly AgedAttempt[]): boolean => {
  const ages = attempts.map(({ ageMs }) => ageMs);
  const last = ages.reduce((a, b) => Math.min(a, b), Number.POSITIVE_INFINITY);
  const first = ages.reduce((a, b) => Math.max(a, b), 0);
  const different = new Set(attempts.map(({ sourcePort }) => sourcePort)).size;
  return different >= INSISTS.attempts && last <= INSISTS.lastMs && first - last >= INSISTS.forMs;
};

const NOTHING = { packets: 0, bytes: 0 };

export const countOfAttempt = ({ source, destination, destinationPort }: AgedAttempt): FlowCount => ({
  ...{ local: addressKey(source), remote: addressKey(destination), port: destinationPort, protocol: PROTOCOLS.tcp },
  ...{ serves: false, connections: 0, refused: 0, unanswered: 1, in: NOTHING, out: NOTHING, rttUs: 0 },
});

/** The counts of a second with refusals, or in which a client has sent only SYNs, and got nothing from that port. */
export const failedCounts = (counts: readonly FlowCount[]): FlowCount[] => {
  // With cgroup v1, the sockets of probes are counted too.
  const own = counts.filter(
    ({ serves, protocol, port }) =>
      !serves && protocol === PROTOCOLS.tcp && !hasProbeUsed("destination", port, PROBE_MS),
  );
  // Answers come from the virtual IP, while requests go to a backend.
  const answered = new Set(own.flatMap((count) => (count.in.packets > 0 ? count.local + count.port : [])));
  return own.flatMap((count) => {
    if (count.refused > 0) return count;
    const isSilent = count.out.packets > 0 && count.rttUs === 0 && !answered.has(count.local + count.port);
    return isSilent ? { ...count, unanswered: 1 } : [];
  });
};
