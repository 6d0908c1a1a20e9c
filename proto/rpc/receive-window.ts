// Sizes the receive windows of HTTP/2 (RFC 9113 section 5.2). The default of 64 KiB allows 1.3 MB/s over a round trip of 50 ms.
// A large fixed window would let one stream fill the buffers of a slow link, and heartbeats and pings would wait behind it.
// So the window follows the rate at which this process reads, as TCP's does: it holds the data of a few round trips.
import { subscribe } from "node:diagnostics_channel";
import type { Http2Session, Http2Stream } from "node:http2";
import { noteTraffic } from "#base/node/buffer-garbage.ts";

const MIN_WINDOW_BYTES = 65_535;
const MIN_STREAM_BYTES = 16 << 10;
const MAX_WINDOW_BYTES = 8 << 20;
/** The streams of a connection share this much, because each one whose reader stalls keeps a full window in memory. */
const CONNECTION_BYTES = 32 << 20;
/** With fewer than three, the window could not grow: half of it must be read before the sender may continue. */
const ROUND_TRIPS = 4;
/** Both processes also have other work. */
const SCHEDULING_MS = 20;
/** Keeps the delay of pings below the shortest keepalive timeout. */
const MAX_QUEUE_MS = 500;
/** Each frame costs a callback. */
const FRAME_BYTES = 256 << 10;
/** Heartbeats and keystrokes are shorter. */
const SMALL_BYTES = 1_000;
/** After this time without much data, the link may have become slower. */
const IDLE_MS = 2_000;

export type Sample = { readonly windowBytes: number; readonly bytesPerMs: number; readonly roundTripMs: number };

/** How much may be under way on a connection. It shrinks by at most half, because a rate may include a pause of the sender. */
export const nextWindow = ({ windowBytes, bytesPerMs, roundTripMs }: Sample): number => {
  const queueMs = Math.min(ROUND_TRIPS * roundTripMs + SCHEDULING_MS, MAX_QUEUE_MS);
  const wanted = Math.max(bytesPerMs * queueMs, windowBytes / 2, MIN_WINDOW_BYTES);
  return Math.floor(Math.min(wanted, MAX_WINDOW_BYTES));
};

/** How much each stream may have unread. @param busy how many of the streams have data */
export const streamWindow = (windowBytes: number, streams: number, busy: number): number =>
  Math.floor(Math.max(MIN_STREAM_BYTES, Math.min(windowBytes / Math.max(1, busy), CONNECTION_BYTES / streams)));

class ReceiveWindow {
  readonly #session: Http2Session;
  #streams = 0;
  #windowBytes = MIN_WINDOW_BYTES;
  /** The shortest time in which the peer has acknowledged settings. */
  #roundTripMs: number | undefined;
  #isAcknowledged = true;
  #streamBytes = MIN_WINDOW_BYTES;
  #sampleBytes = 0;
  /** The ids of the streams with much data in this sample. */
  readonly #busy = new Set<number | undefined>();
  #sampleBegan = performance.now();
  #idle: NodeJS.Timeout | undefined;

  constructor(session: Http2Session) {
    this.#session = session;
  }

  add(stream: Http2Stream): void {
    this.#streams++;
    stream.once("close", () => this.#streams--);
    this.#shareMemory();
    // Unlike `on`, this does not make the stream flow.
    stream.prependListener("data", (data: Buffer) => this.#count(stream, data.length));
  }

  /** New streams begin with the window of the others. */
  #shareMemory(): void {
    const isTooLarge = this.#streamBytes > MIN_WINDOW_BYTES && this.#streams * this.#streamBytes > CONNECTION_BYTES;
    if (isTooLarge && this.#isAcknowledged)
      this.#announce(Math.max(MIN_WINDOW_BYTES, Math.floor(CONNECTION_BYTES / this.#streams / 2)));
  }

  #count(stream: Http2Stream, bytes: number): void {
    noteTraffic(bytes);
    this.#sampleBytes += bytes;
    if (bytes > SMALL_BYTES) this.#busy.add(stream.id);
    if (!this.#isAcknowledged || this.#sampleBytes < this.#streamBytes / 2) return;
    const roundTripMs = this.#roundTripMs;
    const ms = performance.now() - this.#sampleBegan;
    if (roundTripMs === undefined) this.#announce(MIN_WINDOW_BYTES);
    // A shorter sample would only show how fast buffered data is read.
    else if (ms >= SCHEDULING_MS / 4)
      this.#announce(nextWindow({ windowBytes: this.#windowBytes, bytesPerMs: this.#sampleBytes / ms, roundTripMs }));
  }

  /** Also begins the next sample, which lasts at least until the peer's acknowledgement. */
  #announce(windowBytes: number): void {
    clearTimeout(this.#idle);
    if (this.#session.destroyed) return;
    this.#windowBytes = windowBytes;
    const busy = this.#busy.size;
    this.#streamBytes = streamWindow(windowBytes, this.#streams, busy);
    this.#busy.clear();
    if (windowBytes > MIN_WINDOW_BYTES || busy > 1)
      this.#idle = setTimeout(() => this.#announce(MIN_WINDOW_BYTES), IDLE_MS).unref();
    this.#sampleBytes = 0;
    const sentAt = performance.now();
    this.#sampleBegan = sentAt;
    this.#isAcknowledged = false;
    // If the connection's own window were the limit, the sender would give all of it to its oldest streams.
    if (this.#roundTripMs === undefined) this.#session.setLocalWindowSize(2 * CONNECTION_BYTES);
    const settings = { initialWindowSize: this.#streamBytes, maxFrameSize: FRAME_BYTES };
    this.#session.settings(settings, () => {
      // The duration that Node.js passes is that since the host's start.
      const ms = performance.now() - sentAt;
      this.#roundTripMs = Math.min(ms, this.#roundTripMs ?? ms);
      this.#isAcknowledged = true;
      this.#shareMemory();
    });
  }
}

const windows = new WeakMap<Http2Session, ReceiveWindow>();

/** Lets the data of this stream change the windows of its connection. Not for anonymous peers, which could then fill the memory. */
export const tuneWindow = (stream: Http2Stream): void => {
  const { session } = stream;
  if (session !== undefined && !stream.destroyed)
    windows.getOrInsertComputed(session, () => new ReceiveWindow(session)).add(stream);
};

let isSubscribed = false;

/** Calls `tuneWindow` for all later streams that this thread opens as a client. grpc-js does not expose them. */
export const tuneClientWindows = (): void => {
  if (isSubscribed) return;
  isSubscribed = true;
  subscribe("http2.client.stream.created", (message) =>
    tuneWindow((message as { readonly stream: Http2Stream }).stream),
  );
};
