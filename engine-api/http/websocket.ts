// Serves a route over a WebSocket.

import type { IncomingMessage } from "node:http";
import type { Duplex } from "node:stream";
import { createWebSocketStream, WebSocketServer } from "ws";
import { fieldError } from "#base/errors.ts";
import type { WebSocketAnswer } from "#engine-api/http/route.ts";

/** A message is in memory until it is complete. */
const MAX_MESSAGE_BYTES = 32 << 20;

/**
 * Throws `forbidden` for a WebSocket from a page of another site. Browsers let every page open one, with the user's client
 * certificate. They always send both headers, and other clients may leave them out.
 */
export const checkOrigin = ({ headers: { upgrade, origin, host } }: IncomingMessage): void => {
  if (upgrade?.toLowerCase() !== "websocket" || origin === undefined || !host) return;
  const page = URL.parse(origin);
  if (page !== null && page.host === URL.parse(`${page.protocol}//${host}`)?.host) return;
  const reason = `a page of ${origin.slice(0, 100)} may not open a WebSocket to another host`;
  throw fieldError("forbidden", "Origin", reason, "Leave the header out, or name the same host as in Host");
};

/** Answers the handshake, and serves the route. A wrong handshake gets the status 400, and its connection is closed. */
export const serveWebSocket = (request: IncomingMessage, socket: Duplex, answer: WebSocketAnswer): Promise<void> =>
  new Promise((resolve, reject) => {
    socket.once("close", () => resolve());
    const handshakes = new WebSocketServer({ noServer: true, clientTracking: false, maxPayload: MAX_MESSAGE_BYTES });
    handshakes.handleUpgrade(request, socket, Buffer.alloc(0), (webSocket) => {
      const connection = createWebSocketStream(webSocket);
      // The client may disconnect at any time. The route notices that the stream is closed.
      connection.on("error", () => {});
      answer.serveMessages(connection).then(() => void connection.end().resume(), reject);
    });
  });
