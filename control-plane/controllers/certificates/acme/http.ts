// The HTTP of acme-client. Left alone, it waits for Retry-After in memory, has no limits of time or size, and reduces errors
// to their text. This file replaces its interceptors and its transport.
import "reflect-metadata"; // must be loaded before the @peculiar/x509 of acme-client
import { AsyncLocalStorage } from "node:async_hooks";
import { createSecureContext, getCACertificates, setDefaultCACertificates } from "node:tls";
import { axios } from "acme-client";
import { createHttpClient, failureText, type HttpFailure } from "#base/node/http-client.ts";
import { readUpTo } from "#base/read-up-to.ts";
import { parseRetryAfter } from "#base/text/retry-after.ts";
import { AttemptError, type Failure, failureOf } from "#control-plane/controllers/certificates/failure.ts";
import type { AcmeConfig } from "#proto/gen/route.ts";
import { requestFailure, typeOf } from "./problems.ts";

const ANSWER_LIMIT_MS = 20_000;
const MAX_ANSWER_BYTES = 64 << 10;
/** acme-client tries six nonces in each round. */
const NONCE_ROUNDS = 4;

type Call = { readonly authority: AcmeConfig; retryAfterMs?: number | undefined; hasBadNonce?: boolean };
/** Errors would lose their fields between threads. */
export type Outcome<T> = { readonly value: T } | { readonly failure: Failure };

const calls = new AsyncLocalStorage<Call>();

const explain = (failure: HttpFailure): unknown => {
  if (failure.kind === "connection") return failure.error;
  return new Error(
    failure.kind === "proxy" ? `${failure.variable} of the leader: ${failure.error.message}` : failureText(failure),
  );
};

const connectionFailure = (error: NodeJS.ErrnoException): Failure => {
  const { host } = new URL(calls.getStore()!.authority.directory);
  const { code = "", message } = error;
  const reason = message || code;
  if (!/CERT|UNABLE_TO_VERIFY/.test(code)) return { code: "authority_down", detail: `${host}: ${reason}` };
  // After a semicolon, Node.js recommends a flag of its own.
  const advice = /SELF_SIGNED|UNABLE_TO/.test(code) ? " (see --acme-ca)" : "";
  return { code: "authority_untrusted", detail: `${host}: ${reason.split(";")[0]}${advice}` };
};

// This only affects the thread.
setDefaultCACertificates([...getCACertificates("default"), ...getCACertificates("system")]);

axios.defaults.headers.common["User-Agent"] = `tswarm ${axios.defaults.headers.common["User-Agent"]}`;

axios.interceptors.request.clear();
axios.defaults.adapter = async (config) => {
  const { directory, caPem } = calls.getStore()!.authority;
  const url = new URL(config.url!);
  if (url.protocol !== "https:" && url.protocol !== new URL(directory).protocol)
    throw new Error("it refers to a URL without https");
  const secureContext = caPem === "" ? undefined : createSecureContext({ ca: caPem, allowPartialTrustChain: true });
  const send = createHttpClient({ limitMs: ANSWER_LIMIT_MS, explain, secureContext });
  const headers = config.headers.toJSON(true) as Record<string, string>;
  const answer = await send(url, { method: config.method, headers, body: config.data });
  const body = await readUpTo(answer.body, MAX_ANSWER_BYTES);
  if (body.length > MAX_ANSWER_BYTES) throw new Error(`its answer has more than ${MAX_ANSWER_BYTES} bytes`);
  return {
    data: String(body),
    status: answer.status,
    statusText: "",
    headers: answer.headers as typeof headers,
    config,
  };
};

axios.interceptors.response.clear();
axios.interceptors.response.use(
  (answer) => {
    const call = calls.getStore()!;
    call.retryAfterMs = parseRetryAfter(answer.headers["retry-after"] ?? "", Date.now());
    call.hasBadNonce = typeOf(answer.data) === "badNonce";
    if (answer.status < 300 || call.hasBadNonce) return answer;
    throw new AttemptError({ ...requestFailure(answer.status, answer.data), retryAfterMs: call.retryAfterMs });
  },
  (error) => {
    throw new AttemptError(connectionFailure(error));
  },
);

/** The Retry-After of the last answer in this call of `withAuthority`. */
export const lastRetryAfterMs = (): number => calls.getStore()!.retryAfterMs ?? 0;

/** All requests of acme-client must be made in `work`. It is repeated if the authority rejects many nonces in a row. */
export const withAuthority = async <T>(authority: AcmeConfig, work: () => Promise<T>): Promise<Outcome<T>> => {
  for (let round = 1; ; round++) {
    const call: Call = { authority };
    try {
      return { value: await calls.run(call, work) };
    } catch (error) {
      if (!call.hasBadNonce || round === NONCE_ROUNDS) return { failure: failureOf(error) };
    }
  }
};
