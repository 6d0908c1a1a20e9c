// Sends a datagram from a namespace. Most servers don't answer unknown datagrams, so no answer is a result of its own:
// only a port without a server is certain, because the kernel reports it.
import { createSocket } from "node:dgram";
import { errnoOf } from "#base/linux/errno.ts";
import { addressQuery } from "#net/dns/packet.ts";
import { udpSocketIn } from "#net/kernel/sockets.ts";
import { afterAnswers } from "#net/probe/deadline.ts";
import { type Measured, outcomeOf } from "#net/probe/outcome.ts";

const DNS_PORT = 53;
const QUERY_ID = 0x7473;
/** A lost datagram is repeated after this time. */
const REPEAT_MS = 400;

/** Something that the server may answer. */
const questionFor = (port: number): Buffer =>
  port === DNS_PORT ? addressQuery("localhost", "A", QUERY_ID) : Buffer.from("\n");

export const probeUdp = async (
  netnsPath: string | null,
  address: string,
  port: number,
  timeoutMs: number,
): Promise<Measured> => {
  const isV6 = address.includes(":");
  let fd: number;
  try {
    fd = udpSocketIn(netnsPath, isV6 ? "::" : "0.0.0.0", 0);
  } catch (error) {
    return { outcome: outcomeOf(errnoOf(error)), error: (error as Error).message };
  }
  const socket = createSocket(isV6 ? "udp6" : "udp4").bind({ fd });
  const result = await new Promise<Measured>((resolve) => {
    const cancel = afterAnswers(timeoutMs, () => end({ outcome: "silent" }));
    const end = (measured: Measured): void => {
      cancel();
      clearInterval(repeating);
      resolve(measured);
    };
    const fail = (error: NodeJS.ErrnoException): void => end({ outcome: outcomeOf(error.code), error: error.message });
    let sentAt = 0;
    let repeating: NodeJS.Timeout | undefined;
    const send = (): void => {
      sentAt = performance.now();
      socket.send(questionFor(port), (error) => error && fail(error));
    };
    socket.on("message", () => end({ outcome: "answered", rttUs: Math.round((performance.now() - sentAt) * 1_000) }));
    socket.on("error", fail);
    socket.on("connect", () => {
      send();
      repeating = setInterval(send, REPEAT_MS);
    });
    socket.connect(port, address);
  });
  socket.close();
  return result;
};
