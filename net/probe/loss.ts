// Measures how many packets a path loses, with ICMP echo requests from a namespace.
import { randomInt } from "node:crypto";
import { errnoOf } from "#base/linux/errno.ts";
import { type EchoSocket, openEchoSocket } from "#net/kernel/echo-socket.ts";
import { afterAnswers } from "#net/probe/deadline.ts";
import { type Measured, outcomeOf } from "#net/probe/outcome.ts";

/** The result is a percentage. */
const REQUESTS = 100;
const INTERVAL_MS = 10;
const BYTES = 84;

/**
 * Sends 100 requests within a second. Resolves when all are answered, or `timeoutMs` after the last one. `lost` is the
 * number of requests without an answer.
 */
export const probeLoss = (
  netnsPath: string | null,
  address: string,
  timeoutMs: number,
): Promise<Measured & { readonly lost?: number }> =>
  new Promise((resolve) => {
    const answered = new Set<number>();
    let sent = 0;
    let socket: EchoSocket | undefined;
    let cancel = (): void => {};
    const end = (result: Measured & { readonly lost?: number }): void => {
      clearInterval(sending);
      cancel();
      socket?.close();
      resolve(result);
    };
    const finish = (): void =>
      end({ outcome: answered.size === 0 ? "timeout" : "answered", lost: REQUESTS - answered.size });
    const send = (): void => {
      // A request that the kernel does not accept counts as lost.
      socket?.send(sent++, BYTES);
      if (sent < REQUESTS) return;
      clearInterval(sending);
      cancel = afterAnswers(timeoutMs, finish);
    };
    const sending = setInterval(send, INTERVAL_MS);
    const onReply = (sequence: number): void => {
      answered.add(sequence);
      if (answered.size === REQUESTS) finish();
    };
    try {
      socket = openEchoSocket(netnsPath, address, randomInt(65_536), onReply, (errno) =>
        end({ outcome: outcomeOf(errno) }),
      );
    } catch (error) {
      end({ outcome: outcomeOf(errnoOf(error)), error: (error as Error).message });
    }
  });
