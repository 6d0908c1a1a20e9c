// HTTP for one registry, its token service and its storage: TLS, proxies, redirects, and limits of time and size.

import http, { type IncomingHttpHeaders, type IncomingMessage } from "node:http";
import https from "node:https";
import type { SecureContext } from "node:tls";
import { agentFor, selectProxy } from "#base/node/http-proxy.ts";
import { trustSystemCas } from "./certificates.ts";
import { badConfiguration, connectionFailure, REMEDIES, type Refusal, RegistryFailure, wrongData } from "./failure.ts";
import type { HostConfig } from "./host-config.ts";

/** How long a registry may take for a small request. */
export const ANSWER_LIMIT_MS = 15_000;
const MAX_REDIRECTS = 10;
const MAX_HEADER_BYTES = 256 << 10;
const MAX_ERROR_BYTES = 64 << 10;

export type Request = {
  readonly method?: "GET" | "HEAD" | "POST";
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string;
  readonly signal?: AbortSignal | undefined;
  /** For the whole answer. Default: `ANSWER_LIMIT_MS`. */
  readonly limitMs?: number | undefined;
  /** Replaces the usual remedy when `limitMs` has ended. */
  readonly remedyIfLate?: string;
  /** Replaces `limitMs` for long answers: for how long the server may send nothing. */
  readonly maxSilenceMs?: number;
};

/** The caller must read or discard the body. */
export type Answer = {
  /** After redirects. */
  readonly url: URL;
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly body: AsyncIterable<Buffer>;
  discard(): void;
};

export type Transport = (url: URL, request: Request) => Promise<Answer>;

export const readBody = async ({ body, url }: Answer, maxBytes: number): Promise<Buffer> => {
  const chunks: Buffer[] = [];
  let size = 0;
  for await (const chunk of body) {
    size += chunk.length;
    if (size > maxBytes) throw wrongData(`the answer of ${url.host} has more than ${maxBytes} bytes`);
    chunks.push(chunk);
  }
  return Buffer.concat(chunks);
};

/** The status counts even if the body can't be read. */
export const readRefusal = async (answer: Answer): Promise<Refusal> => ({
  ...answer,
  body: await readBody(answer, MAX_ERROR_BYTES).then(String, () => ""),
});

const createAgent = async (host: HostConfig, url: URL, proxy: URL | undefined): Promise<http.Agent> => {
  if (proxy?.protocol === "https:") trustSystemCas(host);
  return agentFor(url, proxy, { keepAlive: true, timeout: ANSWER_LIMIT_MS });
};

const timeoutFailure = (
  host: string,
  { limitMs = ANSWER_LIMIT_MS, maxSilenceMs, remedyIfLate }: Request,
  isConnected: boolean,
): RegistryFailure => {
  const remedy = "Check the registry and the node's network, and try again";
  if (maxSilenceMs !== undefined)
    return new RegistryFailure("unavailable", `${host} has sent nothing for ${maxSilenceMs / 1_000} s`, remedy);
  return new RegistryFailure(
    "unavailable",
    `${host} did not answer within ${limitMs / 1_000} s`,
    (isConnected && remedyIfLate) || remedy,
    {
      retry: "always",
      isLate: isConnected,
    },
  );
};

const exchange = (url: URL, request: Request, options: https.RequestOptions, proxy: URL | undefined): Promise<Answer> =>
  new Promise((resolve, reject) => {
    const { method = "GET", signal, limitMs = ANSWER_LIMIT_MS, maxSilenceMs } = request;
    signal?.throwIfAborted();
    const headers = { "user-agent": "tswarm", "accept-encoding": "identity", ...request.headers };
    const outgoing = (url.protocol === "https:" ? https : http).request(url, { ...options, method, headers });
    let failure: unknown;
    const release = (): void => {
      clearTimeout(timer);
      signal?.removeEventListener("abort", abort);
    };
    const fail = (error: unknown): void => {
      failure ??= error;
      release();
      reject(failure);
      outgoing.destroy();
    };
    const abort = (): void => fail(signal?.reason);
    const timer = setTimeout(
      () => fail(timeoutFailure(url.host, request, outgoing.socket?.connecting === false)),
      maxSilenceMs ?? limitMs,
    );
    signal?.addEventListener("abort", abort);
    async function* chunksOf(incoming: IncomingMessage): AsyncGenerator<Buffer> {
      try {
        for await (const chunk of incoming) {
          if (maxSilenceMs !== undefined) timer.refresh();
          yield chunk;
        }
      } catch (error) {
        failure ??= connectionFailure(url.host, error, proxy?.host);
      }
      if (failure !== undefined) throw failure;
    }
    outgoing.on("error", (error) => fail(connectionFailure(url.host, error, proxy?.host)));
    outgoing.on("response", (incoming) => {
      incoming.once("close", release);
      // After a complete answer, the connection can be used again.
      const discard = (): void => void (incoming.complete ? incoming.resume() : incoming.destroy());
      resolve({ url, status: incoming.statusCode!, headers: incoming.headers, body: chunksOf(incoming), discard });
    });
    outgoing.end(request.body);
  });

/** Reads a URL that a server has sent. */
export const httpUrl = (text: string, base: URL): URL => {
  const url = URL.parse(text, base.href);
  if (url !== null && /^https?:$/.test(url.protocol)) return url;
  throw new RegistryFailure("unavailable", `${base.host} refers to an address that is no HTTP URL`, REMEDIES.later);
};

const keepsTls = (from: URL, to: URL): boolean => to.protocol === "https:" || from.protocol === "http:";

/** Also true for a redirect from HTTP to HTTPS. */
export const isSameServer = (from: URL, to: URL): boolean => to.host === from.host && keepsTls(from, to);

/** As in Go, a subdomain may have the credentials of its registry. */
export const isSubdomain = (from: URL, to: URL): boolean => to.host.endsWith(`.${from.host}`) && keepsTls(from, to);

export const createTransport = (host: HostConfig, secureContext: SecureContext, isInsecure: boolean): Transport => {
  const agents = new Map<string, Promise<http.Agent>>();
  const send: Transport = async (url, request) => {
    const proxy = selectProxy(url, host.env, badConfiguration);
    const key = `${url.protocol} ${proxy}`;
    if (!agents.has(key)) agents.set(key, createAgent(host, url, proxy));
    const options = {
      agent: await agents.get(key),
      secureContext,
      rejectUnauthorized: !isInsecure,
      maxHeaderSize: MAX_HEADER_BYTES,
    };
    return exchange(url, request, options, proxy);
  };
  return async (first, request) => {
    const { authorization: _, ...headers } = request.headers ?? {};
    let url = first;
    for (let redirects = 0; redirects <= MAX_REDIRECTS; redirects++) {
      // No credential follows to another server. S3 would also refuse it.
      const answer = await send(url, isSameServer(first, url) ? request : { ...request, headers, body: "" });
      const { location } = answer.headers;
      if (![301, 302, 303, 307, 308].includes(answer.status) || location === undefined) return answer;
      answer.discard();
      url = httpUrl(location, url);
    }
    throw new RegistryFailure(
      "unavailable",
      `${first.host} redirects more than ${MAX_REDIRECTS} times`,
      REMEDIES.later,
    );
  };
};
