// A TCP connection to a log receiver. The protocols of logs have no acknowledgements. So a message counts as sent when the
// receiver's kernel has acknowledged it. Otherwise all messages that the own kernel holds would be lost with the
// connection.
import { once } from "node:events";
import { isIPv6, Socket } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { backoffMs } from "#base/backoff.ts";
import { sendState, tcpSocketIn } from "#net/kernel/sockets.ts";

/** How long connecting may take. */
const CONNECT_MS = 10_000;
/** The connection is given up when the receiver's host has not answered for this time. */
const ANSWER_MS = 10_000;
/** An idle connection is probed after this time. */
const PROBE_MS = 10_000;
/** The kernel does not report acknowledgements, so it is asked after these delays. */
const POLL_BACKOFF = { firstMs: 1, longestMs: 100 };

export const openTcpConnection = async (address: string, port: number) => {
  const fd = tcpSocketIn(null, isIPv6(address) ? "::" : "0.0.0.0");
  const socket = new Socket({ fd });
  let failure = new Error("the log receiver has closed the connection");
  const fail = (message: string): void => void socket.destroy(new Error(message));
  // Answers are read and ignored.
  socket.on("error", (error) => (failure = error)).resume();
  socket.setTimeout(CONNECT_MS, () => fail("the log receiver did not accept the connection in time"));
  await once(socket.connect({ host: address, port }), "connect");
  socket.setTimeout(0).setKeepAlive(true, PROBE_MS);
  return {
    /**
     * Resolves when the receiver's kernel has the data. Rejects when that is uncertain, and then the connection is closed.
     */
    async write(data: Uint8Array): Promise<void> {
      socket.write(data);
      let waitedMs = 0;
      for (let polls = 0; !socket.destroyed; polls++) {
        const { isAcknowledged, isUnanswered } = sendState(fd);
        if (isAcknowledged && socket.writableLength === 0) return;
        if (isUnanswered && waitedMs > ANSWER_MS) fail("the log receiver's host does not answer");
        const delayMs = backoffMs(polls, POLL_BACKOFF);
        await sleep(delayMs);
        waitedMs += delayMs;
      }
      throw failure;
    },
    end: (): void => void socket.destroy(),
  };
};
