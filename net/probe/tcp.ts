// Connects by TCP from a namespace, and optionally asks for a page by HTTP.
import { Socket } from "node:net";
import { errnoOf } from "#base/linux/errno.ts";
import { roundTripUs, tcpSocketIn } from "#net/kernel/sockets.ts";
import { afterAnswers } from "#net/probe/deadline.ts";
import { type Measured, outcomeOf } from "#net/probe/outcome.ts";

export type TcpProbe = {
  readonly address: string;
  readonly port: number;
  readonly timeoutMs: number;
  /** Sends a GET request for this path. Empty: only connects. */
  readonly httpPath: string;
  /** The name of the server in the request. */
  readonly httpHost: string;
  /** Keeps the connection open until this signal aborts. */
  readonly hold: AbortSignal | undefined;
};

export type TcpResult = Measured & {
  /** Address and port of the client. */
  readonly client?: string;
  /** 0 if the answer is not HTTP, or there is none. */
  readonly httpStatus?: number;
};

/** Longer first lines are no HTTP. */
const LONGEST_STATUS_LINE = 1_000;

/** IPv6 addresses are in brackets where a port may follow. */
const hostText = (host: string): string => (host.includes(":") ? `[${host}]` : host);

/** Reads the status of the answer. Resolves with 0 if the server sends something else or closes the connection. */
const httpStatusOf = (socket: Socket, path: string, host: string): Promise<number> =>
  new Promise((resolve) => {
    let received = "";
    const read = (data: Buffer): void => {
      received += data.toString("latin1");
      if (!received.includes("\n") && received.length <= LONGEST_STATUS_LINE) return;
      // The connection may be kept open, and the server may go on sending.
      socket.off("data", read).pause();
      resolve(Number(/^HTTP\/\d(?:\.\d)? (\d{3})\b/.exec(received)?.[1] ?? 0));
    };
    socket.on("data", read);
    socket.on("close", () => resolve(0));
    socket.write(`GET ${path} HTTP/1.1\r\nHost: ${hostText(host)}\r\nUser-Agent: tswarm\r\nConnection: close\r\n\r\n`);
  });

export const probeTcp = async (netnsPath: string | null, probe: TcpProbe): Promise<TcpResult> => {
  const { address, port, timeoutMs, httpPath, httpHost, hold } = probe;
  let fd: number;
  try {
    fd = tcpSocketIn(netnsPath, address.includes(":") ? "::" : "0.0.0.0");
  } catch (error) {
    return { outcome: outcomeOf(errnoOf(error)), error: (error as Error).message };
  }
  const socket = new Socket({ fd });
  const result = await new Promise<TcpResult>((resolve) => {
    let connected: TcpResult | undefined;
    const cancel = afterAnswers(timeoutMs, () => resolve(connected ?? { outcome: "timeout" }));
    socket.on("error", (error: NodeJS.ErrnoException) => {
      cancel();
      resolve(connected ?? { outcome: outcomeOf(error.code), error: error.message });
    });
    socket.on("connect", async () => {
      const client = `${hostText(socket.localAddress ?? "")}:${socket.localPort}`;
      connected = { outcome: "answered", rttUs: roundTripUs(fd) ?? 0, client };
      const httpStatus = httpPath === "" ? 0 : await httpStatusOf(socket, httpPath, httpHost);
      cancel();
      resolve({ ...connected, httpStatus });
    });
    socket.connect({ host: address, port });
  });
  if (hold === undefined || hold.aborted || result.outcome !== "answered") socket.destroy();
  else hold.addEventListener("abort", () => socket.destroy(), { once: true });
  return result;
};
