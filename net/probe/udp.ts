// Sends a datagram from a namespace. Most servers don't answer unknown datagrams, so no answer is a result of its own:
// only a port without a server is certain, because the kernel reports it.
import { createSocket } from "node:dgram";
import { inTime } from "#base/node/in-time.ts";
import { withPort } from "#base/text/host-port.ts";
import { clientSocket, type SocketOptions } from "#net/probe/client-socket.ts";
import { failure, type Measured } from "#net/probe/outcome.ts";
import { questionFor } from "#net/probe/question.ts";
import { notePort } from "#net/probe/used-ports.ts";

export const DNS_PORT = 53;
/** A lost datagram is repeated after this time. */
const REPEAT_MS = 400;

type UdpResult = Measured & { readonly answer?: Buffer };

export const probeUdp = async (
  netnsPath: string | null,
  address: string,
  port: number,
  timeoutMs: number,
  options: SocketOptions & { readonly question?: Buffer | undefined; readonly once?: boolean } = {},
): Promise<UdpResult> => {
  const isV6 = address.includes(":");
  let fd: number;
  try {
    fd = clientSocket(netnsPath, "udp", address, options);
  } catch (error) {
    return failure(error);
  }
  const socket = createSocket(isV6 ? "udp6" : "udp4").bind({ fd });
  let client = "";
  const { promise, resolve } = Promise.withResolvers<UdpResult>();
  const fail = (error: Error): void => resolve(failure(error));
  let sentAt = 0;
  let repeating: NodeJS.Timeout | undefined;
  const send = (): void => {
    sentAt = performance.now();
    socket.send(options.question ?? questionFor(port), (error) => error && fail(error));
  };
  socket.on("message", (answer) =>
    resolve({ outcome: "answered", answer, rttUs: Math.round((performance.now() - sentAt) * 1_000) }),
  );
  socket.on("error", fail);
  socket.on("connect", () => {
    const local = socket.address();
    notePort("source", local.port);
    client = withPort(local.address, local.port);
    send();
    if (!options.once) repeating = setInterval(send, REPEAT_MS);
  });
  socket.connect(port, address);
  const result = await inTime(timeoutMs, promise);
  clearInterval(repeating);
  socket.close();
  return { outcome: "silent", ...result, client };
};
