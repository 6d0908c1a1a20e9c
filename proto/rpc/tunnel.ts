// Carries TCP connections as frames of one stream. Both ends of a tunnel use this. Each connection has its own window, as in
// SSH, so one whose reader stalls neither blocks the others nor fills the memory.
import type { Socket } from "node:net";
import type { TunnelFrame } from "#proto/gen/tools.ts";

/** At first, the sender pauses at this much unacknowledged data. Its last frame may exceed it. */
const WINDOW_BYTES = 256 << 10;
/** A receiver whose reader keeps up widens the window, by acknowledging more than it has got. */
const MAX_WINDOW_BYTES = 8 << 20;
/** Each has up to 64 KiB. */
const JOINED_CHUNKS = 4;
/** By how much the connections of this process may still widen their windows. */
let spareBytes = 64 << 20;

export type TunnelEvent = NonNullable<TunnelFrame["event"]>;

/** Ends a connection so that its peer does not take the data for complete. */
export const resetSocket = (socket: Socket): void => {
  if (socket.destroyed) return;
  // libuv refuses a reset while a shutdown is pending.
  if (socket.writableEnded && !socket.writableFinished) socket.destroy();
  else socket.resetAndDestroy();
};

/**
 * Connects an open socket, which must allow half-open connections, with the other end of the tunnel. Returns the function that
 * takes the events from there.
 * @param untilRoom resolves when little waits to be sent, so that the data of one connection does not delay the others
 */
export const joinSocket = (
  socket: Socket,
  send: (event: TunnelEvent) => void,
  untilRoom: () => Promise<void>,
): ((event: TunnelEvent) => void) => {
  let inFlight = 0;
  let written = 0;
  let receiveWindow = WINDOW_BYTES;
  let isReset = false;
  socket.setNoDelay();
  const resumeIfAllowed = (): void => void untilRoom().then(() => inFlight < WINDOW_BYTES && socket.resume());
  /** What was read in this turn of the event loop. It becomes one message. */
  let unsent: Buffer[] = [];
  const flush = (): void => {
    if (unsent.length === 0) return;
    send({ $case: "data", value: unsent.length === 1 ? unsent[0]! : Buffer.concat(unsent) });
    unsent = [];
    socket.pause();
    resumeIfAllowed();
  };
  socket.on("data", (data: Buffer) => {
    inFlight += data.length;
    if (unsent.push(data) === 1) setImmediate(flush);
    if (inFlight >= WINDOW_BYTES || unsent.length >= JOINED_CHUNKS) flush();
  });
  const sendEnd = (): void => {
    flush();
    send({ $case: "end", value: true });
  };
  if (socket.readableEnded) sendEnd();
  else socket.on("end", sendEnd);
  // "close" follows.
  socket.on("error", () => {});
  socket.on("close", () => {
    flush();
    spareBytes += receiveWindow - WINDOW_BYTES;
    if (!isReset && !(socket.readableEnded && socket.writableFinished))
      send({ $case: "reset", value: socket.errored?.message ?? "the connection was closed" });
  });
  socket.resume();

  const acknowledge = (): void => {
    const keepsUp = socket.writableLength === 0 && !socket.destroyed;
    // A connection keeps its window while it is idle, so it must leave most of what is spare to later ones.
    const room = Math.min(MAX_WINDOW_BYTES, Math.floor(spareBytes / 6)) - receiveWindow;
    const wider = keepsUp ? Math.max(0, Math.min(2 * written, room)) : 0;
    spareBytes -= wider;
    receiveWindow += wider;
    send({ $case: "acknowledged", value: written + wider });
    written = 0;
  };
  const write = (data: Buffer): void => {
    if (socket.writableLength > receiveWindow + WINDOW_BYTES)
      socket.destroy(new Error("the sender has exceeded the window"));
    else
      socket.write(data, () => {
        written += data.length;
        if (written >= receiveWindow / 8) acknowledge();
      });
  };
  return (event) => {
    if (event.$case === "data") write(event.value);
    else if (event.$case === "end") socket.end();
    else if (event.$case === "acknowledged") {
      inFlight -= event.value;
      resumeIfAllowed();
    } else if (event.$case === "reset") {
      isReset = true;
      resetSocket(socket);
    }
  };
};
