// Sends requests to a route until its standard input closes, and then prints a `LoadResult`. It repeats no request.
// Usage: main.ts CA_FILE HOST KIND,… ADDRESS…
// The variable PAUSE_MS sets the time between the requests of one client.
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { connect as connectHttp2 } from "node:http2";
import { Agent, request } from "node:https";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { WebSocket } from "ws";

export type LoadKind = keyof typeof CLIENTS;
export type LoadResult = {
  readonly answered: number;
  readonly failed: readonly string[];
  /** Those that clients of the kinds "kept" and "http2" have opened. */
  readonly keptConnections: number;
};
type Client = (address: string) => () => Promise<void>;

const [caFile, host, kinds, ...addresses] = process.argv.slice(2) as [string, string, string, ...string[]];
const tls = { ca: readFileSync(caFile), servername: host };
/** A request is in progress most of the time. Most kinds send a POST, which a proxy must not repeat. */
const PATH = "/?delay=20";
const PAUSE_MS = Number(process.env.PAUSE_MS ?? 10);
/** Longer than the proxy holds a request. */
const TIMEOUT_MS = 70_000;
const GOING_AWAY = 1001;
const result = { answered: 0, failed: [] as string[], keptConnections: 0 };
const inTime = (): { signal: AbortSignal } => ({ signal: AbortSignal.timeout(TIMEOUT_MS) });

const http1 =
  (keepAlive: boolean, method = "POST"): Client =>
  (address) => {
    const agent = new Agent({ ...tls, keepAlive });
    return async () => {
      const sent = request({ host: address, path: PATH, method, headers: { host }, agent, ...inTime() }).end(
        method === "POST" ? "x" : "",
      );
      const [response] = await once(sent, "response");
      if (keepAlive && !sent.reusedSocket) result.keptConnections++;
      await text(response);
      if (response.statusCode !== 200) throw new Error(`status ${response.statusCode}`);
    };
  };

const http2: Client = (address) => {
  let session: ReturnType<typeof connectHttp2> | undefined;
  return async () => {
    if (session === undefined || session.closed || session.destroyed) {
      session = connectHttp2(`https://${address}`, tls).on("error", (error) => result.failed.push(String(error)));
      result.keptConnections++;
    }
    const stream = session.request({ ":path": PATH, ":method": "POST", ":authority": host }, inTime()).end("x");
    const [headers] = await once(stream, "response", inTime());
    await text(stream);
    if (headers[":status"] !== 200) throw new Error(`status ${headers[":status"]}`);
  };
};

/** Only the application may end a WebSocket. */
const websocket: Client = (address) => {
  let socket: WebSocket | undefined;
  return async () => {
    if (socket?.readyState !== WebSocket.OPEN) {
      const opened = new WebSocket(`wss://${address}`, { ...tls, headers: { host } });
      socket = opened.on("message", () => opened.emit("settled"));
      opened.on("error", (error) => result.failed.push(String(error)));
      opened.on("close", (code) => {
        if (code !== GOING_AWAY) result.failed.push(`WebSocket to ${address} closed with ${code}`);
        opened.emit("settled");
      });
      await once(opened, "open", inTime());
    }
    socket.send("x");
    await once(socket, "settled", inTime());
  };
};

const CLIENTS = { fresh: http1(false), kept: http1(true), get: http1(true, "GET"), http2, websocket } as const;

const clients = addresses.flatMap((address) =>
  kinds.split(",").map((kind) => ({ name: `${kind} ${address}`, send: CLIENTS[kind as LoadKind](address) })),
);
await Promise.all(clients.map(({ send }) => send()));
process.stdout.write("ready\n");
process.stdin.resume();
await Promise.all(
  clients.map(async ({ name, send }) => {
    while (!process.stdin.readableEnded) {
      await sleep(PAUSE_MS);
      await send().then(
        () => result.answered++,
        (error) => result.failed.push(`${new Date().toISOString()} ${name}: ${error}`),
      );
    }
  }),
);
process.stdout.write(`${JSON.stringify({ ...result, failed: result.failed.slice(0, 20) })}\n`, () => process.exit(0));
