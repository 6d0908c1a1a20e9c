// The application behind routes in tests. It speaks HTTP/1.1 and WebSocket on port 8000, and gRPC on port 9000.
// It ends at once on SIGTERM, so a request that is not drained fails.
import { createHash } from "node:crypto";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import { createServer as createHttp2Server, type ServerHttp2Stream } from "node:http2";
import { hostname } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";
import { WebSocketServer } from "ws";

/** The answer to all paths but /stream. `?delay=MS` delays it, and `?status=CODE` sets its status. */
export type Echo = {
  readonly task: string;
  readonly url: string;
  readonly headers: Readonly<Record<string, unknown>>;
  /** Of the request's body. */
  readonly sha256: string;
};

const GOING_AWAY = 1001;

const answer = async (request: IncomingMessage, response: ServerResponse): Promise<void> => {
  const { url = "", headers } = request;
  if (url === "/stream") {
    // It never ends, so a proxy that buffers answers delivers nothing.
    response.writeHead(200, { "content-type": "text/event-stream" }).write("data: first\n\n");
    return;
  }
  const hash = createHash("sha256");
  for await (const chunk of request) hash.update(chunk);
  const delay = /\?delay=(\d+)/.exec(url);
  if (delay) await sleep(Number(delay[1]));
  response.statusCode = Number(/\?status=(\d+)/.exec(url)?.[1] ?? 200);
  const echo: Echo = { task: hostname(), url, headers, sha256: hash.digest("hex") };
  response.setHeader("content-type", "text/plain").end(JSON.stringify(echo));
};

// Only the proxy closes idle connections.
const server = createServer({ keepAliveTimeout: 0 }, (request, response) => {
  answer(request, response).catch(() => response.destroy());
});

const webSockets = new WebSocketServer({ server }).on("connection", (socket) => {
  socket.on("message", (data) => socket.send(String(data))).on("error", () => socket.terminate());
});

// Every method returns its messages.
createHttp2Server()
  .on("stream", (stream: ServerHttp2Stream) => {
    stream.respond({ ":status": 200, "content-type": "application/grpc" }, { waitForTrailers: true });
    stream.on("wantTrailers", () => stream.sendTrailers({ "grpc-status": "0" })).on("error", () => stream.destroy());
    stream.pipe(stream);
  })
  .listen(9000);
setTimeout(() => server.listen(8000), Number(process.env.LISTEN_AFTER_MS ?? 0));

process.on("SIGTERM", () => {
  server.close();
  server.closeAllConnections();
  webSockets.close(() => process.exit(0));
  for (const socket of webSockets.clients) socket.close(GOING_AWAY);
});
