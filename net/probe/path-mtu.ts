// Finds the largest packet that reaches a target and comes back. Some paths drop large packets without telling the
// sender. Connections open there, and then hang with the first full packet.
import { randomInt } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { errnoOf } from "#base/linux/errno.ts";
import { openEchoSocket } from "#net/kernel/echo-socket.ts";
import { type Measured, outcomeOf } from "#net/probe/outcome.ts";

export type PathMtu = Measured & {
  /** The largest IP packet that was answered. 0: none. */
  readonly bytes: number;
  /** The size that the route permits. The outcome is `answered` if such packets arrive. */
  readonly mtu: number;
};

/** Every IPv4 host accepts packets of this size (RFC 791). */
const SMALLEST = 576;
/** Packets of different sizes that are sent at the same time. */
const PER_ROUND = 40;
const ROUND_MS = 300;

/** Sizes between `passed`, which is excluded, and `limit`, which is included and comes first. */
const sizesBetween = (passed: number, limit: number): number[] => {
  const step = Math.max(Math.ceil((limit - passed) / PER_ROUND), 1);
  return Array.from({ length: Math.ceil((limit - passed) / step) }, (_, i) => limit - i * step);
};

export const probePathMtu = async (netnsPath: string | null, address: string, timeoutMs: number): Promise<PathMtu> => {
  /** The size of each request by its sequence number. */
  const sizes: number[] = [];
  let bytes = 0;
  let failure: string | undefined;
  let mtu = 0;
  let wake = (): void => {};
  try {
    const socket = openEchoSocket(
      netnsPath,
      address,
      randomInt(65_536),
      (sequence) => {
        bytes = Math.max(bytes, sizes[sequence] ?? 0);
        if (bytes >= mtu) wake();
      },
      (errno) => {
        // A router has reported a smaller MTU, which the next round uses.
        if (errno !== "EMSGSIZE") failure = errno;
        wake();
      },
    );
    try {
      let limit = 0;
      for (const end = performance.now() + timeoutMs; performance.now() < end && failure === undefined; ) {
        mtu = socket.mtu();
        const refused = sizes.filter((size) => size > bytes && size < mtu);
        // Also send the largest size in each round, because a packet may be lost by chance.
        limit = bytes === 0 ? mtu : Math.min(mtu, ...refused);
        const round = new Set([mtu, ...sizesBetween(Math.max(bytes, SMALLEST - 1), limit)]);
        const woken = new Promise<void>((resolve) => (wake = resolve));
        for (const size of round) {
          const errno = socket.send(sizes.push(size) - 1, size);
          if (errno !== undefined && errno !== "EMSGSIZE" && errno !== "ENOBUFS") failure = errno;
        }
        await Promise.race([woken, sleep(ROUND_MS)]);
        if (bytes >= mtu) return { outcome: "answered", bytes: mtu, mtu };
        if (bytes > 0 && limit - bytes <= 1) break;
      }
      return { outcome: failure === undefined ? "timeout" : outcomeOf(failure), bytes, mtu };
    } finally {
      socket.close();
    }
  } catch (error) {
    return { outcome: outcomeOf(errnoOf(error)), error: (error as Error).message, bytes: 0, mtu: 0 };
  }
};
