// Finds the largest packet that reaches a target. Some paths drop large packets without telling the sender. Connections
// open there, and then hang with the first full packet.
import { errnoOf } from "#base/linux/errno.ts";
import { type Measured, outcomeOf } from "#net/probe/outcome.ts";
import { CARRIERS, type Carrier } from "#net/probe/packets/carriers.ts";
import { sendSeries } from "#net/probe/packets/series.ts";

export type PathMtu = Measured & {
  /** The largest IP packet that passes. 0: unknown. */
  readonly bytes: number;
  /** The size that the route permits. The outcome is `answered` if such packets arrive. */
  readonly mtu: number;
};

const SMALLEST = 84;
/** Packets of different sizes in one round. */
const PER_ROUND = 12;
const MOST_ROUNDS = 24;
const LEAST_WAIT_MS = 40;
/**
 * A size is the limit when it has passed this often, each time right after larger packets that were lost. Random loss
 * and rate limits have no such edge.
 */
const CONFIRMATIONS = 8;

/** Sizes between `passed` and `lost`, which are both excluded. The largest comes first. */
const sizesBetween = (passed: number, lost: number): number[] => {
  const step = Math.ceil((lost - passed) / PER_ROUND);
  return Array.from({ length: Math.ceil((lost - passed) / step) - 1 }, (_, i) => lost - (i + 1) * step);
};

export const findMtu = async (carrier: Carrier, timeoutMs: number): Promise<PathMtu> => {
  const end = performance.now() + timeoutMs;
  const small = (count: number) => sendSeries(carrier, Array(count).fill(0), 0, timeoutMs / 6);
  let first = await small(1);
  if (first.rttUs[0] === 0) first = await small(3);
  let { mtu } = first;
  const rttMs = Math.max(...first.rttUs) / 1_000;
  let bytes = SMALLEST;
  let confirmed = 0;
  let sizes = [mtu];
  const lost = new Set<number>();
  for (let round = 0; rttMs > 0 && round < MOST_ROUNDS && performance.now() < end; round++) {
    const answers = await sendSeries(carrier, sizes, 0, LEAST_WAIT_MS + 1.5 * rttMs);
    // A router may have reported a smaller MTU meanwhile.
    mtu = Math.min(mtu, answers.mtu);
    const passed = sizes.filter((_, i) => answers.rttUs[i]! > 0);
    for (const size of sizes) lost.add(size);
    confirmed = passed.some((size) => size > bytes) ? 0 : confirmed + passed.length;
    bytes = Math.max(bytes, ...passed);
    if (bytes >= mtu) return { outcome: "answered", bytes: mtu, mtu };
    if (confirmed >= CONFIRMATIONS) return { outcome: "timeout", bytes, mtu };
    const between = sizesBetween(bytes, Math.min(mtu, ...[...lost].filter((size) => size > bytes)));
    sizes =
      between.length > 0
        ? [mtu, ...between]
        : Array(CONFIRMATIONS / 2)
            .fill([mtu, bytes + 1, bytes])
            .flat();
  }
  return { outcome: "timeout", bytes: 0, mtu };
};

/** Uses pings, whose answers are as large. So the result holds for both directions. */
export const probePathMtu = (
  netnsPath: string | null,
  address: string,
  timeoutMs: number,
  pingSource = "",
  assumedMtu?: number,
): Promise<PathMtu> =>
  findMtu(CARRIERS.icmp({ netnsPath, address, port: 0, pingSource, assumedMtu }), timeoutMs).catch((error: Error) => ({
    outcome: outcomeOf(errnoOf(error)),
    error: error.message,
    bytes: 0,
    mtu: 0,
  }));
