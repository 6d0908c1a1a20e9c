// Sends small ICMP echo requests from a namespace.
import { randomInt } from "node:crypto";
import { errnoOf } from "#base/linux/errno.ts";
import { inTime } from "#base/node/in-time.ts";
import { type EchoSocket, openEchoSocket } from "#net/kernel/echo-socket.ts";
import { type Measured, outcomeOf } from "#net/probe/outcome.ts";

/** The size of the packets of ping(8). */
export const SMALL_BYTES = 84;
/** A lost packet is repeated after this time. */
const REPEAT_MS = 400;

/** @param source the address to send from. Empty: the kernel chooses it */
export const probePing = async (
  netnsPath: string | null,
  address: string,
  timeoutMs: number,
  source = "",
  id = randomInt(65_536),
): Promise<Measured> => {
  const { promise, resolve } = Promise.withResolvers<Measured>();
  /** The times of the requests by sequence number. */
  let sentAt: (number | undefined)[] = [];
  let rttUs: number | undefined;
  let socket: EchoSocket;
  const onError = (errno: string): void => resolve({ outcome: outcomeOf(errno) });
  const send = (): void => {
    const errno = socket.send(sentAt.push(performance.now()) - 1, SMALL_BYTES);
    // Without free buffers the next request may pass.
    if (errno !== undefined && errno !== "ENOBUFS") onError(errno);
  };
  const onReply = (sequence: number): void => {
    const sent = sentAt[sequence];
    // An answer to a request before the last measurement began.
    if (sent === undefined) return;
    const isFirst = rttUs === undefined;
    rttUs = Math.round((performance.now() - sent) * 1_000);
    if (isFirst) {
      // It may have waited until the neighbour's MAC address was known. Measure another one.
      sentAt = sentAt.map(() => undefined);
      send();
    } else resolve({ outcome: "answered", rttUs });
  };
  try {
    socket = openEchoSocket(netnsPath, address, id, onReply, onError, source);
  } catch (error) {
    return { outcome: outcomeOf(errnoOf(error)), error: (error as Error).message };
  }
  const repeating = setInterval(send, REPEAT_MS);
  send();
  const result = await inTime(timeoutMs, promise);
  clearInterval(repeating);
  socket.close();
  return result ?? (rttUs === undefined ? { outcome: "timeout" } : { outcome: "answered", rttUs });
};
