// A registry with the habits of the public ones, and with faults on demand.
//   hub   anonymous tokens, 401 with insufficient_scope for private repositories, layers on another host
//   ghcr  the token service answers 403 for private repositories, and the first challenge has a made-up scope
//   ecr   Basic authentication, 403 for an expired password, no Docker-Content-Digest for GET, layers on another host
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer, type IncomingMessage, type RequestListener, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { buffer, text } from "node:stream/consumers";
import { gzipSync } from "node:zlib";
import type { Descriptor } from "../oci.ts";
import { nodeArchitecture } from "../platform.ts";
import { digestOf, tar } from "./testdata-archives.ts";

export type Habits = "hub" | "ghcr" | "ecr";
export const OCI = "application/vnd.oci.image";

/** Returns "pass" to let the registry answer as usual. */
export type Fault = (response: ServerResponse, request: IncomingMessage) => unknown;

export const refuse =
  (
    status: number,
    code = "UNKNOWN",
    message = "",
    headers: Record<string, string> = {},
  ): ((response: ServerResponse) => void) =>
  (response) =>
    void response
      .writeHead(status, { "content-type": "application/json", ...headers })
      .end(JSON.stringify({ errors: [{ code, message }] }));

export const hangUp: Fault = (response) => response.destroy();

export type ImageShape = {
  readonly architecture?: string;
  readonly manifestType?: string;
  readonly configType?: string;
  readonly layer?: object;
  readonly compress?: (layer: Buffer) => Buffer;
};

/** All repositories have the same content. Those whose name begins with "private" need the user "joe". */
export class MockRegistry {
  host = "";
  password = "secret";
  /** Such as "HEAD /v2/web/manifests/1". */
  readonly requests: string[] = [];
  /** The scopes of the valid tokens. */
  readonly tokens = new Map<string, string>();
  /** By digest or tag. */
  readonly content = new Map<string, Buffer>();
  readonly #habits: Habits;
  readonly #faults: { readonly pattern: RegExp; readonly fault: Fault; times: number }[] = [];
  readonly #stop = new AbortController();
  #storage = "";

  constructor(habits: Habits) {
    this.#habits = habits;
  }

  async start(): Promise<this> {
    this.host = await this.#listen(
      "127.0.0.1",
      (request, response) => void this.#serve(request, response).catch(() => response.destroy()),
    );
    this.#storage = await this.#listen("127.0.0.2", (request, response) => {
      if (request.headers.authorization === undefined) this.#sendBlob(request, response);
      else response.writeHead(400).end("Only one auth mechanism allowed");
    });
    return this;
  }

  close(): void {
    this.#stop.abort();
  }

  fail(pattern: RegExp, fault: Fault, times = Number.POSITIVE_INFINITY): void {
    this.#faults.push({ pattern, fault, times });
  }

  add(mediaType: string, value: Buffer | object): Descriptor {
    const bytes = Buffer.isBuffer(value) ? value : Buffer.from(JSON.stringify(value));
    this.content.set(digestOf(bytes), bytes);
    return { mediaType, digest: digestOf(bytes), size: bytes.length };
  }

  /** Adds an image whose file "file" has `content`. The last image or index has the tag "latest". */
  async image(content: string, shape: ImageShape = {}): Promise<Descriptor & { readonly layer: string }> {
    const {
      architecture = nodeArchitecture,
      compress = gzipSync,
      manifestType = `${OCI}.manifest.v1+json`,
      configType = `${OCI}.config.v1+json`,
    } = shape;
    const files = await tar([{ name: "file", content }]);
    const layer = { ...this.add(`${OCI}.layer.v1.tar+gzip`, compress(files)), ...shape.layer };
    const config = this.add(configType, {
      os: "linux",
      architecture,
      rootfs: { type: "layers", diff_ids: [digestOf(files)] },
    });
    return { ...this.#latest(manifestType, { config, layers: [layer] }), layer: layer.digest };
  }

  index(...manifests: readonly object[]): Descriptor {
    return this.#latest(`${OCI}.index.v1+json`, { manifests });
  }

  #latest(mediaType: string, fields: object): Descriptor {
    const descriptor = this.add(mediaType, { schemaVersion: 2, mediaType, ...fields });
    this.content.set("latest", this.content.get(descriptor.digest)!);
    return descriptor;
  }

  async #listen(address: string, serve: RequestListener): Promise<string> {
    const server = createServer((request, response) => {
      const line = `${request.method} ${request.url}`;
      this.requests.push(line);
      const due = this.#faults.find(({ pattern, times }) => times > 0 && pattern.test(line));
      if (due !== undefined) due.times--;
      if (due === undefined || due.fault(response, request) === "pass") serve(request, response);
    }).listen({ port: 0, host: address, signal: this.#stop.signal });
    await once(server, "listening");
    return `${address}:${(server.address() as AddressInfo).port}`;
  }

  #isJoe({ headers }: IncomingMessage): boolean {
    return headers.authorization === `Basic ${btoa(`joe:${this.password}`)}`;
  }

  async #issueToken(request: IncomingMessage, response: ServerResponse, query: URLSearchParams): Promise<unknown> {
    const isOauth = request.method === "POST";
    const form = isOauth ? new URLSearchParams(await text(request)) : query;
    const isJoe = this.#isJoe(request) || form.get("refresh_token") === this.password;
    if (!isJoe && isOauth) return response.writeHead(400).end('{"error":"invalid_grant"}');
    if (!isJoe && request.headers.authorization)
      return response.writeHead(401).end('{"details":"incorrect username or password"}');
    const scope = form.getAll("scope").join(" ");
    const isAllowed = (isJoe || !scope.includes(":private")) && !scope.includes("user/image");
    if (!isAllowed && this.#habits === "ghcr") return refuse(403, "DENIED", "no access to the package")(response);
    const token = randomUUID();
    this.tokens.set(`Bearer ${token}`, isAllowed ? scope : "");
    return response.end(JSON.stringify({ [isOauth ? "access_token" : "token"]: token, expires_in: 300 }));
  }

  #refusal(request: IncomingMessage, repository: string): Fault | undefined {
    const { authorization = "" } = request.headers;
    const challenge = (value: string): Fault =>
      refuse(401, "UNAUTHORIZED", "authentication required", { "www-authenticate": value });
    if (this.#habits === "ecr") {
      if (authorization === "") return challenge('Basic realm="ecr",service="ecr"');
      return this.#isJoe(request) ? undefined : refuse(403, "DENIED", "Your authorization token has expired");
    }
    const granted = this.tokens.get(authorization);
    if (granted?.includes(repository)) return undefined;
    const name = repository || (this.#habits === "ghcr" ? "user/image" : "");
    const scope = name && `,scope="repository:${name}:pull"`;
    const error = granted === undefined ? "" : ',error="insufficient_scope"';
    return challenge(`Bearer realm="http://${this.host}/token",service="mock"${scope}${error}`);
  }

  #sendBlob({ url = "", headers }: IncomingMessage, response: ServerResponse): void {
    const bytes = this.content.get(url.split("/").at(-1)!)!;
    const from = Number(/\d+/.exec(headers.range ?? "0"));
    if (from > 0) response.setHeader("content-range", `bytes ${from}-${bytes.length - 1}/${bytes.length}`);
    response.writeHead(from > 0 ? 206 : 200, { "content-length": bytes.length - from }).end(bytes.subarray(from));
  }

  async #serve(request: IncomingMessage, response: ServerResponse): Promise<unknown> {
    const { method, url = "" } = request;
    const { pathname, searchParams } = new URL(url, "http://mock");
    if (pathname === "/token") return this.#issueToken(request, response, searchParams);
    const [, repository = "", kind, key = ""] = /^\/v2\/(.+)\/(manifests|blobs)\/(.*)$/.exec(pathname) ?? [];
    const refusal = this.#refusal(request, repository);
    if (refusal !== undefined) return refusal(response, request);
    if (kind === undefined) return response.end("{}");
    if (method !== "GET" && method !== "HEAD") {
      const bytes = await buffer(request);
      this.content.set(digestOf(bytes), bytes).set(key, bytes);
      return response
        .writeHead(method === "PUT" ? 201 : 202, { location: `/v2/${repository}/blobs/uploads/1?_state=x` })
        .end();
    }
    const bytes = this.content.get(key);
    if (bytes === undefined) return refuse(404, kind === "blobs" ? "BLOB_UNKNOWN" : "MANIFEST_UNKNOWN")(response);
    if (kind === "blobs" && this.#habits === "ghcr") return this.#sendBlob(request, response);
    if (kind === "blobs") return response.writeHead(307, { location: `http://${this.#storage}/storage/${key}` }).end();
    if (method === "HEAD" || this.#habits !== "ecr") response.setHeader("docker-content-digest", digestOf(bytes));
    return response.setHeader("content-type", JSON.parse(bytes.toString()).mediaType).end(bytes);
  }
}
