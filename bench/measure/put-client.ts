// Sends puts in a closed loop over one HTTP/2 connection, using KV/Put of the package etcdserverpb of etcd 3.4. It
// writes the gRPC frames itself with node:http2, which uses less CPU than a gRPC library and so disturbs the server
// less.
import { type ClientHttp2Session, connect } from "node:http2";

export const PUT_PATH = "/etcdserverpb.KV/Put";
export const VALUE_BYTES = 256;
const KEY_BYTES = 16;
const KEYS = 10_000;

export type Load = {
  readonly count: number;
  readonly perSecond: number;
  readonly p50: number;
  readonly p99: number;
  /** CPU time of the client's process in µs. */
  readonly cpuMicros: number;
};

// A gRPC frame header (5 bytes) and a PutRequest with the fields key (1) and value (2). Requests only differ in the
// key.
const TEMPLATE = Buffer.concat([
  Buffer.from([0, 0, 0, (2 + KEY_BYTES + 3 + VALUE_BYTES) >> 8, (2 + KEY_BYTES + 3 + VALUE_BYTES) & 0xff]),
  Buffer.from([0x0a, KEY_BYTES]),
  Buffer.alloc(KEY_BYTES, "k"),
  Buffer.from([0x12, 0x80 | (VALUE_BYTES & 0x7f), VALUE_BYTES >> 7]),
  Buffer.alloc(VALUE_BYTES, "v"),
]);
const KEY_END = 5 + 2 + KEY_BYTES;

const HEADERS = { ":method": "POST", ":path": PUT_PATH, "content-type": "application/grpc", te: "trailers" };

/** Sends one put. Rejects with the gRPC status when it fails. */
const put = (session: ClientHttp2Session, key: number): Promise<void> =>
  new Promise((resolve, reject) => {
    const frame = Buffer.from(TEMPLATE);
    const digits = String(key);
    frame.write(digits, KEY_END - digits.length, "latin1");
    const stream = session.request(HEADERS);
    const over = (headers: { readonly [name: string]: unknown }): void => {
      if (headers["grpc-status"] === "0") resolve();
      else reject(new Error(`put: status ${headers["grpc-status"]} ${headers["grpc-message"]}`));
    };
    stream.once("response", (headers) => {
      if (headers["grpc-status"] !== undefined) over(headers);
    });
    stream.once("trailers", over);
    stream.once("error", reject);
    stream.once("close", () => reject(new Error("put: no status")));
    stream.resume();
    stream.end(frame);
  });

export type PutClient = {
  put(key: number): Promise<void>;
  /** Keeps `clients` puts in flight for `seconds`. */
  load(clients: number, seconds: number): Promise<Load>;
  close(): void;
};

/** Resolves when connected. */
export const openPutClient = async (port: number): Promise<PutClient> => {
  const session = connect(`http://127.0.0.1:${port}`);
  await new Promise<void>((resolve, reject) => {
    session.once("error", reject);
    // Before the server's settings arrive, only 100 concurrent streams are allowed.
    session.once("remoteSettings", () => resolve());
  });
  // The puts in flight report errors of the connection.
  session.on("error", () => {});
  return {
    put: (key) => put(session, key),
    load: async (clients, seconds) => {
      const latencies: number[] = [];
      const cpu = process.cpuUsage();
      const begin = performance.now();
      const end = begin + seconds * 1000;
      const sendPuts = async (): Promise<void> => {
        for (let at = performance.now(); at < end;) {
          await put(session, Math.floor(Math.random() * KEYS));
          const now = performance.now();
          latencies.push(now - at);
          at = now;
        }
      };
      await Promise.all(Array.from({ length: clients }, sendPuts));
      const took = (performance.now() - begin) / 1000;
      const { user, system } = process.cpuUsage(cpu);
      return { ...summary(latencies, took), cpuMicros: user + system };
    },
    close: () => session.destroy(),
  };
};

/** Summarizes latencies in ms. Sorts the given array. */
export const summary = (latencies: number[], seconds: number): Omit<Load, "cpuMicros"> => {
  latencies.sort((a, b) => a - b);
  const at = (q: number) => latencies[Math.floor(latencies.length * q)] ?? 0;
  return { count: latencies.length, perSecond: latencies.length / seconds, p50: at(0.5), p99: at(0.99) };
};
