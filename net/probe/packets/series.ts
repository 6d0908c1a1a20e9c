// Sends packets at a steady rate, and measures which are answered, and when.
import { setTimeout as sleep } from "node:timers/promises";
import { inTime } from "#base/node/in-time.ts";
import type { Carrier, Sent } from "#net/probe/packets/carriers.ts";

export type Answers = {
  /** For each packet. 0: no answer. */
  readonly rttUs: number[];
  /** The indexes of the packets that were answered with a reset. */
  readonly refused: number[];
  /** The largest packet that the route and the target permit. */
  readonly mtu: number;
};

/** A packet is probably lost when this many later ones are answered. */
const OVERTAKEN = 2;

/** Sends a packet of each size. Resolves when all are answered, or `waitMs` after the last one. */
export const sendSeries = async (
  carrier: Carrier,
  sizes: readonly number[],
  intervalMs: number,
  waitMs: number,
  untilLoss = false,
): Promise<Answers> => {
  const rttUs = sizes.map(() => 0);
  const refused: number[] = [];
  const packets: Sent[] = [];
  const { promise: ended, resolve: end } = Promise.withResolvers<void>();
  let asked = 65_535;
  try {
    for (const [index, bytes] of sizes.entries()) {
      if (index > 0 && intervalMs > 0) await sleep(intervalMs);
      if (untilLoss && rttUs.slice(rttUs.indexOf(0)).filter((us) => us > 0).length >= OVERTAKEN) {
        rttUs.length = index;
        break;
      }
      const sentAt = performance.now();
      const packet = carrier.send(bytes, ({ isRefused, mtu = asked }) => {
        packet.close();
        rttUs[index] = Math.ceil((performance.now() - sentAt) * 1_000);
        asked = Math.min(asked, mtu);
        if (isRefused) refused.push(index);
        if (!rttUs.includes(0)) end();
      });
      packets.push(packet);
    }
    await inTime(waitMs, ended);
    return { rttUs, refused, mtu: Math.min(asked, ...packets.map(({ mtu }) => mtu)) };
  } finally {
    for (const packet of packets) packet.close();
  }
};
