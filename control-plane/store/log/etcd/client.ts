// Calls etcd through one member at a time, and moves on to the next one when that fails.
import type { Clock } from "#base/clock.ts";
import { sleepWith } from "#base/sleep.ts";
import type { Datastore } from "#proto/gen/datastore.ts";
import {
  KVDefinition,
  type RangeRequest,
  type RangeResponse,
  type TxnRequest,
  type TxnResponse,
} from "#proto/gen/etcd.ts";
import { Connection } from "./connection.ts";
import { EtcdError } from "./errors.ts";
import { Layout } from "./layout.ts";

/** Covers an election in etcd, which takes 1 to 2 s by default. */
const PATIENCE_MS = 4_000;
const RETRY_MS = 200;

export class EtcdClient {
  readonly layout: Layout;
  readonly #clock: Clock;
  #datastore: Datastore;
  /** The one in use, and those that were still connecting when they were left. */
  readonly #connections = new Map<string, Connection>();
  #position = 0;
  #isClosed = false;

  constructor(datastore: Datastore, clock: Clock) {
    this.layout = new Layout(datastore.prefix);
    this.#clock = clock;
    this.#datastore = datastore;
  }

  get connection(): Connection {
    if (this.#isClosed) throw new EtcdError("refused", "this manager is stopping");
    const { endpoints } = this.#datastore;
    const endpoint = endpoints[this.#position % endpoints.length]!;
    if (!this.#connections.has(endpoint)) this.#connections.set(endpoint, new Connection(this.#datastore, endpoint));
    return this.#connections.get(endpoint)!;
  }

  /** @param datastore other endpoints or certificates for the same data */
  reconnect(datastore: Datastore): void {
    this.#datastore = datastore;
    this.#disconnect();
  }

  #disconnect(): void {
    for (const connection of this.#connections.values()) connection.close();
    this.#connections.clear();
  }

  #moveOn(failed: Connection): void {
    if (failed !== this.connection) return;
    this.#position++;
    failed.endWatches();
    if (failed.isConnecting) return;
    failed.close();
    this.#connections.delete(failed.endpoint);
  }

  /** Repeats a call for some seconds, and until it had as many attempts as there are endpoints. */
  async retry<T>(call: (connection: Connection) => Promise<T>): Promise<T> {
    const deadline = this.#clock.monotonic() + PATIENCE_MS;
    const reasons = new Map<string, string>();
    for (let attempts = 1; ; attempts++) {
      const { connection } = this;
      try {
        return await call(connection);
      } catch (error) {
        if (!(error instanceof EtcdError) || error.failure === "full") throw error;
        if (!error.isTransient)
          throw new EtcdError(error.failure, `etcd has refused a request: ${error.message}`, error);
        // Another call may have closed the connection, which says nothing about etcd.
        if (connection === this.connection || !reasons.has(connection.endpoint))
          reasons.set(connection.endpoint, `${connection.endpoint}: ${error.message}`);
        this.#moveOn(connection);
      }
      if (attempts < this.#datastore.endpoints.length) continue;
      if (this.#clock.monotonic() >= deadline)
        throw new EtcdError("unanswered", `etcd is unavailable (${[...reasons.values()].sort().join("; ")})`);
      await sleepWith(this.#clock)(RETRY_MS);
    }
  }

  /** One call, repeated as in `retry`. */
  readonly call: Connection["call"] = (...call) => this.retry((connection) => connection.call(...call));

  /** A linearizable read. Transactions would not do: a full etcd 3.4 refuses even those that only read. */
  range(request: RangeRequest): Promise<RangeResponse> {
    return this.call(KVDefinition, "range", request);
  }

  async get(key: string, revision?: number): Promise<Buffer | undefined> {
    return (await this.range({ key, revision })).kvs[0]?.value;
  }

  /** Only for transactions that may run twice. */
  txn(request: TxnRequest): Promise<TxnResponse> {
    return this.call(KVDefinition, "txn", request);
  }

  close(): void {
    this.#isClosed = true;
    this.#disconnect();
  }
}

export const withClient = async <T>(
  datastore: Datastore,
  clock: Clock,
  work: (client: EtcdClient) => Promise<T>,
): Promise<T> => {
  const client = new EtcdClient(datastore, clock);
  try {
    return await work(client);
  } finally {
    client.close();
  }
};
