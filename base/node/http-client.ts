// The client for all HTTP that leaves the cluster: proxies, redirects, and limits of time and size.
import http, { type IncomingHttpHeaders, type IncomingMessage } from "node:http";
import https from "node:https";
import type { Socket } from "node:net";
import type { SecureContext } from "node:tls";
import { agentFor, selectProxy } from "#base/node/http-proxy.ts";
import type { Environment } from "#base/node/stored-credentials.ts";

const MAX_REDIRECTS = 10;
const REDIRECTS = [301, 302, 303, 307, 308];
const MAX_HEADER_BYTES = 256 << 10;

export type HttpRequest = {
  readonly method?: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string | undefined;
  readonly signal?: AbortSignal | undefined;
  /** For the whole answer. Default: that of the client. */
  readonly limitMs?: number | undefined;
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

export type HttpFailure =
  | { readonly kind: "connection"; readonly url: URL; readonly proxy: URL | undefined; readonly error: unknown }
  | { readonly kind: "timeout"; readonly url: URL; readonly ms: number; readonly isConnected: boolean }
  /** The variable that names the proxy can't be used. */
  | { readonly kind: "proxy"; readonly variable: string; readonly error: Error }
  /** `text` says what is wrong with the server's redirect. */
  | { readonly kind: "redirect"; readonly text: string };

export type HttpClientOptions<R> = {
  readonly limitMs: number;
  /** Creates what a failed request throws. An aborted one throws the reason of its signal. */
  readonly explain: (failure: HttpFailure, request: R) => unknown;
  readonly followsRedirects?: boolean;
  /** Idle connections stay open for `limitMs`. */
  readonly keepsConnections?: boolean;
  readonly env?: Environment;
  readonly secureContext?: SecureContext | undefined;
  readonly isInsecure?: boolean;
  /** Called before the first connection to a proxy with TLS, which Node.js verifies with its default CAs. */
  readonly onSecureProxy?: () => void;
  /** Opens the connection of each request, instead of this client and without a proxy. */
  readonly connect?: (url: URL) => Promise<Socket>;
};

export type HttpClient<R = HttpRequest> = (url: URL, request: R) => Promise<Answer>;

/** The reason of a failure, for servers whose URL is no secret. */
export const failureText = (failure: HttpFailure): string => {
  switch (failure.kind) {
    case "connection":
      return (failure.error as Error).message || String((failure.error as NodeJS.ErrnoException).code);
    case "timeout":
      return `no answer within ${failure.ms / 1_000} s`;
    case "proxy":
      return `${failure.variable}: ${failure.error.message}`;
    case "redirect":
      return failure.text;
  }
};

/** Reads a URL that a server has sent. Undefined if it is not one of HTTP. */
export const parseHttpUrl = (text: string, base: URL): URL | undefined => {
  const url = URL.parse(text, base.href);
  return url !== null && /^https?:$/.test(url.protocol) ? url : undefined;
};

export const keepsTls = (from: URL, to: URL): boolean => to.protocol === "https:" || from.protocol === "http:";

/** Also true for a redirect from HTTP to HTTPS. */
export const isSameServer = (from: URL, to: URL): boolean => to.host === from.host && keepsTls(from, to);

/** Returns a function that closes the agent's connections, also one that waits for a proxy. `agent.destroy` misses that one. */
const trackConnections = (agent: http.Agent): (() => void) => {
  const sockets: ReturnType<typeof connect>[] = [];
  const connect = agent.createConnection.bind(agent);
  agent.createConnection = (...args) => {
    sockets.push(connect(...args));
    return sockets.at(-1);
  };
  return () => {
    for (const socket of sockets) socket?.destroy();
  };
};

type Route = { readonly agent: http.Agent; readonly proxy: URL | undefined; readonly close?: () => void };

const routeOver = (socket: Socket, url: URL): Route => {
  const agent = url.protocol === "https:" ? new https.Agent({ ...{ socket } } as https.AgentOptions) : new http.Agent();
  if (url.protocol === "http:") agent.createConnection = () => socket;
  return { agent, proxy: undefined, close: () => socket.destroy() };
};

const exchange = <R extends HttpRequest>(
  url: URL,
  request: R,
  { agent, proxy, close }: Route,
  options: HttpClientOptions<R>,
): Promise<Answer> =>
  new Promise((resolve, reject) => {
    const { method, signal, maxSilenceMs } = request;
    signal?.throwIfAborted();
    const outgoing = (url.protocol === "https:" ? https : http).request(url, {
      agent,
      method,
      headers: { "user-agent": "tswarm", "accept-encoding": "identity", ...request.headers },
      maxHeaderSize: MAX_HEADER_BYTES,
      rejectUnauthorized: !options.isInsecure,
      ...{ secureContext: options.secureContext },
    });
    const lostConnection = (error: unknown): unknown =>
      options.explain({ kind: "connection", url, proxy, error }, request);
    let failure: unknown;
    const release = (): void => {
      clearTimeout(timer);
      signal?.removeEventListener("abort", abort);
      close?.();
    };
    const fail = (error: unknown): void => {
      failure ??= error;
      release();
      reject(failure);
      outgoing.destroy();
    };
    const abort = (): void => fail(signal?.reason);
    const ms = maxSilenceMs ?? request.limitMs ?? options.limitMs;
    const timer = setTimeout(() => {
      const isConnected = outgoing.socket?.connecting === false;
      fail(options.explain({ kind: "timeout", url, ms, isConnected }, request));
    }, ms);
    signal?.addEventListener("abort", abort);
    async function* chunksOf(incoming: IncomingMessage): AsyncGenerator<Buffer> {
      try {
        for await (const chunk of incoming) {
          if (maxSilenceMs !== undefined) timer.refresh();
          yield chunk;
        }
      } catch (error) {
        failure ??= lostConnection(error);
      }
      if (failure !== undefined) throw failure;
    }
    outgoing.on("error", (error) => fail(lostConnection(error)));
    outgoing.on("response", (incoming) => {
      incoming.once("close", release);
      // After a complete answer, the connection can be used again.
      const discard = (): void => void (incoming.complete ? incoming.resume() : incoming.destroy());
      resolve({ url, status: incoming.statusCode!, headers: incoming.headers, body: chunksOf(incoming), discard });
    });
    outgoing.end(request.body);
  });

const withRedirects =
  <R extends HttpRequest>(send: HttpClient<R>, explain: HttpClientOptions<R>["explain"]): HttpClient<R> =>
  async (first, request) => {
    const refuse = (text: string): unknown => explain({ kind: "redirect", text }, request);
    const { authorization: _, ...headers } = request.headers ?? {};
    let url = first;
    for (let redirects = 0; redirects <= MAX_REDIRECTS; redirects++) {
      // No credential follows to another server. S3 would also refuse it.
      const answer = await send(url, isSameServer(first, url) ? request : { ...request, headers, body: "" });
      const { location } = answer.headers;
      if (!REDIRECTS.includes(answer.status) || location === undefined) return answer;
      answer.discard();
      const next = parseHttpUrl(location, url);
      if (next === undefined) throw refuse(`${url.host} refers to an address that is no HTTP URL`);
      url = next;
    }
    throw refuse(`${first.host} redirects more than ${MAX_REDIRECTS} times`);
  };

export const createHttpClient = <R extends HttpRequest = HttpRequest>(options: HttpClientOptions<R>): HttpClient<R> => {
  const { explain, env = process.env } = options;
  const kept = new Map<string, Promise<http.Agent>>();
  const newAgent = (url: URL, proxy: URL | undefined, settings: http.AgentOptions): Promise<http.Agent> => {
    if (proxy?.protocol === "https:") options.onSecureProxy?.();
    return agentFor(url, proxy, settings);
  };
  const routeTo = async (url: URL, proxy: URL | undefined): Promise<Route> => {
    if (!options.keepsConnections) {
      const agent = await newAgent(url, proxy, {});
      return { agent, proxy, close: trackConnections(agent) };
    }
    const key = `${url.protocol} ${proxy}`;
    if (!kept.has(key)) kept.set(key, newAgent(url, proxy, { keepAlive: true, timeout: options.limitMs }));
    return { agent: await kept.get(key)!, proxy };
  };
  const send: HttpClient<R> = async (url, request) => {
    const socket = await options.connect?.(url).catch((error) => {
      throw explain({ kind: "connection", url, proxy: undefined, error }, request);
    });
    if (socket !== undefined) return exchange(url, request, routeOver(socket, url), options);
    const proxy = selectProxy(url, env, (variable, error) => explain({ kind: "proxy", variable, error }, request));
    return exchange(url, request, await routeTo(url, proxy), options);
  };
  return options.followsRedirects ? withRedirects(send, explain) : send;
};
