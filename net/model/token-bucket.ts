// The sizes of a queue that limits a rate (tc-tbf(8)).

export type TokenBucket = { readonly bytesPerSecond: number; readonly burstBytes: number; readonly limitBytes: number };

/** The range of a task's bandwidth limits, in bits per second. */
export const BANDWIDTH_BITS = { least: 8e3, most: 1e11 } as const;

/** A limited link queues the packets of this time. */
export const QUEUE_MS = 100;
export const LEAST_QUEUED_PACKETS = 16;
const BURST_MS = 10;
const ETHERNET_HEADER_BYTES = 14;

export const bytesIn = (ms: number, rateBits: number): number => Math.ceil((rateBits * ms) / 8_000);

export const tokenBucket = (rateBits: number, mtuBytes: number): TokenBucket => {
  const frameBytes = mtuBytes + ETHERNET_HEADER_BYTES;
  return {
    bytesPerSecond: bytesIn(1_000, rateBits),
    burstBytes: Math.max(bytesIn(BURST_MS, rateBits), 2 * frameBytes),
    limitBytes: Math.max(bytesIn(QUEUE_MS, rateBits), LEAST_QUEUED_PACKETS * frameBytes),
  };
};

/** On short paths, TCP sends several offloaded segments of 64 KiB at once, and stalls if a queue drops most of them. */
const TCP_BURST_BYTES = 256 << 10;
const LONGEST_QUEUE_MS = 500;

/** The queue of a task's limit. It has room for a burst of TCP, unless that would take too long to send. */
export const bandwidthQueue = (rateBits: number, mtuBytes: number): TokenBucket => {
  const bucket = tokenBucket(rateBits, mtuBytes);
  if (bytesIn(LONGEST_QUEUE_MS, rateBits) < TCP_BURST_BYTES) return bucket;
  // The burst is added so that a change of it shows in the limit, which the kernel reports exactly.
  return { ...bucket, limitBytes: Math.max(bucket.limitBytes, TCP_BURST_BYTES + bucket.burstBytes) };
};

/** Drops what several links together send above a rate, before it reaches their queues. These links have the same `key`. */
export type Policer = { readonly key: string; readonly rateBits: number };

const LONGEST_POLICER_BURST_MS = 250;

/** About what one queue takes, so that a link that is used alone can fill it. Several links send this much above the rate. */
export const policerBurstBytes = (rateBits: number): number => {
  const { limitBytes, burstBytes } = bandwidthQueue(rateBits, 1_500);
  const mostBytes = Math.max(bytesIn(LONGEST_POLICER_BURST_MS, rateBits), tokenBucket(rateBits, 1_500).limitBytes);
  return Math.min(limitBytes, mostBytes) + burstBytes;
};

/** An ifb passes packets of any size. With an MTU that is too small for IPv6, it gets no address and no route. */
export const IFB_MTU_BYTES = 1_000;
