// A connection to one member of etcd.
import { isIP } from "node:net";
import { checkServerIdentity, createSecureContext } from "node:tls";
import { type Client, connectivityState, credentials, Metadata, type ServiceError } from "@grpc/grpc-js";
import { afterResponsiveTime } from "#base/node/timer.ts";
import type { Datastore } from "#proto/gen/datastore.ts";
import { type KeyRange, KVDefinition, WatchDefinition, type WatchResponse } from "#proto/gen/etcd.ts";
import { openChannel } from "#proto/rpc/client.ts";
import {
  type MethodDefinition,
  methodPath,
  type Request,
  type Response,
  type RpcDefinition,
} from "#proto/rpc/definition.ts";
import { encodeMessage } from "#proto/rpc/encode.ts";
import { EtcdError, etcdError, failureOf, fullText } from "./errors.ts";
import { Layout } from "./layout.ts";

const ANSWER_MS = 2_000;
/** Longer than a lookup takes if the first name server is down. */
const CONNECT_MS = 8_000;
/** One name may stand for several members. */
const ANY_ADDRESS = JSON.stringify({ loadBalancingConfig: [{ pick_first: { shuffleAddressList: true } }] });

export type CallOptions = {
  readonly deadlineMs?: number;
  /** Also ask a member that has no leader. Otherwise it refuses at once, instead of waiting for one. */
  readonly isLocal?: boolean;
};

const headers = (isLocal = false): Metadata => {
  const metadata = new Metadata();
  if (!isLocal) metadata.set("hasleader", "true");
  return metadata;
};

const route = (service: RpcDefinition, method: MethodDefinition) =>
  [
    methodPath(service, method),
    (request: unknown) => encodeMessage(method.requestType, request),
    (bytes: Buffer) => method.responseType.decode(bytes),
  ] as const;

const open = ({ tls, caPem, certPem, keyPem }: Datastore, endpoint: string): Client => {
  const host = endpoint.replace(/:\d+$|[[\]]/g, "");
  const security = tls
    ? credentials.createFromSecureContext(createSecureContext({ ca: caPem, cert: certPem, key: keyPem }), {
        checkServerIdentity: (_, certificate) => checkServerIdentity(host, certificate),
      })
    : credentials.createInsecure();
  return openChannel(`dns:${endpoint}`, security, {
    // An IP address is no valid server name. The certificate is checked for the real host.
    "grpc.ssl_target_name_override": isIP(host) ? "etcd" : host,
    "grpc.use_local_subchannel_pool": 1,
    "grpc.service_config_disable_resolution": 1,
    "grpc.service_config": ANY_ADDRESS,
  });
};

export class Connection {
  readonly endpoint: string;
  readonly #channel: Client;
  readonly #prefix: string;
  readonly #watches = new Set<() => void>();
  readonly #openedAt = performance.now();

  constructor(datastore: Datastore, endpoint: string) {
    this.endpoint = endpoint;
    this.#prefix = datastore.prefix;
    this.#channel = open(datastore, endpoint);
  }

  /** Whether it is worth waiting for, although a call has run out of time. */
  get isConnecting(): boolean {
    const state = this.#channel.getChannel().getConnectivityState(false);
    // grpc-js is IDLE during a slow lookup.
    const isPending = state === connectivityState.CONNECTING || state === connectivityState.IDLE;
    return isPending && performance.now() - this.#openedAt < CONNECT_MS;
  }

  /** Makes one attempt. On a stream, it sends and receives one message. Rejects with an EtcdError. */
  async call<D extends RpcDefinition, K extends keyof D["methods"] & string>(
    service: D,
    name: K,
    request: Request<D["methods"][K]>,
    { deadlineMs = ANSWER_MS, isLocal }: CallOptions = {},
  ): Promise<Response<D["methods"][K]>> {
    const method = service.methods[name]!;
    const target = route(service, method);
    const { promise, resolve, reject } = Promise.withResolvers<Response<D["methods"][K]>>();
    const start = (): { cancel(): void } => {
      if (!method.requestStream)
        return this.#channel.makeUnaryRequest(...target, request, headers(isLocal), (error, response) =>
          error ? reject(etcdError(error)) : resolve(response),
        );
      // etcd's gRPC proxy renews no lease if the stream ends before the response.
      const stream = this.#channel.makeBidiStreamRequest(...target, headers(isLocal));
      stream.on("data", resolve).once("data", () => stream.end());
      stream.on("error", (error: ServiceError) => reject(etcdError(error)));
      stream.on("end", () => reject(new EtcdError("unanswered", "the stream ended without a response")));
      stream.write(request);
      return stream;
    };
    const call = start();
    // With gRPC's deadline, a busy manager would blame etcd, and lose its lease while it connects to the next member.
    const cancelTimer = afterResponsiveTime(deadlineMs, () => {
      reject(new EtcdError("unanswered", "there was no answer in time"));
      call.cancel();
    });
    return promise.finally(cancelTimer).catch(async (error: EtcdError) => {
      if (failureOf(error) !== "full" || name === "range") throw error;
      throw new EtcdError("full", fullText(await this.#revision()), error.cause);
    });
  }

  /** A full etcd still answers reads. The key is one that this client may read. */
  async #revision(): Promise<number | undefined> {
    const answer = await this.call(KVDefinition, "range", { key: new Layout(this.#prefix).tip }).catch(() => undefined);
    return answer?.header?.revision;
  }

  /**
   * Calls back without keys when the watch has begun, and then with the keys that change. Resolves when it has ended for any
   * reason: for example, it has fallen behind a compaction.
   */
  watch(range: KeyRange, signal: AbortSignal, onChange: (keys: string[]) => void): Promise<void> {
    const call = this.#channel.makeBidiStreamRequest(
      ...route(WatchDefinition, WatchDefinition.methods.watch),
      headers(),
    );
    return new Promise((resolve) => {
      const end = (): void => {
        this.#watches.delete(end);
        signal.removeEventListener("abort", end);
        call.cancel();
        resolve();
      };
      this.#watches.add(end);
      signal.addEventListener("abort", end);
      call.on("error", end).on("end", end);
      call.on("data", ({ canceled, events }: WatchResponse) =>
        canceled ? end() : onChange(events.map(({ kv }) => kv!.key)),
      );
      call.write({ create: range });
    });
  }

  endWatches(): void {
    for (const end of this.#watches) end();
  }

  /** Calls in progress continue. */
  close(): void {
    this.endWatches();
    this.#channel.close();
  }
}
