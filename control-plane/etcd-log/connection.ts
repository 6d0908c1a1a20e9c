// A connection to one member of etcd.
import { isIP } from "node:net";
import { checkServerIdentity, createSecureContext } from "node:tls";
import { type Client, credentials, Metadata } from "@grpc/grpc-js";
import type { Datastore } from "#proto/gen/datastore.ts";
import { type KeyRange, WatchDefinition, type WatchResponse } from "#proto/gen/etcd.ts";
import { openChannel } from "#proto/rpc/client.ts";
import {
  type MethodDefinition,
  methodPath,
  type Request,
  type Response,
  type RpcDefinition,
} from "#proto/rpc/definition.ts";
import { encodeMessage } from "#proto/rpc/encode.ts";
import { etcdError } from "./errors.ts";

const ANSWER_MS = 2_000;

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
  });
};

export class Connection {
  readonly endpoint: string;
  readonly #channel: Client;
  readonly #watches = new Set<() => void>();

  constructor(datastore: Datastore, endpoint: string) {
    this.endpoint = endpoint;
    this.#channel = open(datastore, endpoint);
  }

  /** Makes one attempt. Rejects with an EtcdError. */
  call<D extends RpcDefinition, K extends keyof D["methods"] & string>(
    service: D,
    name: K,
    request: Request<D["methods"][K]>,
    { deadlineMs = ANSWER_MS, isLocal }: CallOptions = {},
  ): Promise<Response<D["methods"][K]>> {
    const limits = { deadline: Date.now() + deadlineMs };
    return new Promise((resolve, reject) =>
      this.#channel.makeUnaryRequest(
        ...route(service, service.methods[name]!),
        request,
        headers(isLocal),
        limits,
        (error, response) => (error ? reject(etcdError(error)) : resolve(response)),
      ),
    );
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

  /** Ends the watches. Calls in progress continue. */
  close(): void {
    for (const end of this.#watches) end();
    this.#channel.close();
  }
}
