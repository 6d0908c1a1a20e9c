// Sends one message. A failure is described by codes alone, because the texts of Node.js and of servers may repeat the URL.
import { createSecureContext, getCACertificates, type SecureContext } from "node:tls";
import type { Answer, HttpFailure } from "#base/node/http-client.ts";
import { parseRetryAfter } from "#base/text/retry-after.ts";
import { urlOf } from "#control-plane/operations/cluster/alerts.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { ReceiverSpec } from "#proto/gen/alert.ts";
import type { ReceiverType } from "#specs/alerts.ts";
import { type Batch, FORMATS, type HttpRequest } from "./formats.ts";

export type SendFailure = {
  readonly reason: string;
  readonly remedy: string;
  readonly retryAfterMs?: number | undefined;
  /** The receiver objects to this message, and may accept others. */
  readonly isOfMessage?: boolean;
};

const ANSWER_LIMIT_MS = 10_000;
/** Filters in front of a receiver answer 403 if they dislike a text. */
const OF_MESSAGE = [400, 403, 413, 422];

const CONNECTION_REASONS: Readonly<Record<string, string>> = {
  ABORT_ERR: `it has not answered within ${ANSWER_LIMIT_MS / 1_000} s`,
  ECONNREFUSED: "the connection was refused",
  ECONNRESET: "it has closed the connection",
  ENOTFOUND: "its name does not exist",
  EAI_AGAIN: "the DNS servers of the manager don't answer",
  EPROTO: "it does not speak TLS",
};

const connectionFailure = ({ code = "unknown" }: NodeJS.ErrnoException): SendFailure => {
  if (/CERT|UNABLE_TO_VERIFY/.test(code)) {
    const remedy = "Correct the certificate, or add its CA to the hosts of the managers and restart their agents";
    return { reason: `its certificate is not accepted (${code})`, remedy };
  }
  if (/PROXY/.test(code))
    return {
      reason: `the proxy does not connect to it (${code})`,
      remedy: "Check HTTPS_PROXY and NO_PROXY of the managers' agents",
    };
  const reason = CONNECTION_REASONS[code] ?? `the connection has failed (${code})`;
  return { reason, remedy: "Check the URL, and that the hosts of all managers reach it" };
};

const remedyFor = (status: number): string => {
  if (status < 400) return "Use the URL to which it redirects";
  if (status === 429 || status >= 500) return "Check the receiver, or wait until it recovers";
  return "Check the URL with its credentials, and --type";
};

let trusted: SecureContext | undefined;

const errorOf = (failure: HttpFailure): unknown => {
  if (failure.kind === "connection") return failure.error;
  return { code: failure.kind === "proxy" ? `wrong ${failure.variable}` : "ABORT_ERR" };
};

/** `start` is the first piece of the body. */
const exchange = async (
  { url, body, contentType }: HttpRequest,
  signal: AbortSignal,
): Promise<Answer & { readonly start: string }> => {
  // Most clusters never need this module.
  const { createHttpClient } = await import("#base/node/http-client.ts");
  if (url.protocol === "https:")
    trusted ??= createSecureContext({ ca: [...getCACertificates("default"), ...getCACertificates("system")] });
  const request = createHttpClient({ limitMs: ANSWER_LIMIT_MS, explain: errorOf, secureContext: trusted });
  const method = body === undefined ? "GET" : "POST";
  const answer = await request(url, {
    method,
    headers: contentType ? { "content-type": contentType } : {},
    body,
    signal,
  });
  // The status counts even if the body can't be read.
  const first = await answer.body[Symbol.asyncIterator]()
    .next()
    .catch(() => undefined);
  answer.discard();
  return { ...answer, start: String(first?.value ?? "") };
};

/** Resolves with undefined if the receiver has accepted the message. Never rejects. */
export const send = async (
  state: ReadTx,
  receiver: ReceiverSpec,
  batch: Batch,
  signal: AbortSignal,
): Promise<SendFailure | undefined> => {
  const url = urlOf(state, receiver);
  if ("reason" in url) return url;
  try {
    const request = FORMATS[receiver.type as ReceiverType](url, { ...batch, cluster: state.cluster()!.spec!.name });
    const { status, headers, start } = await exchange(request, signal);
    // Healthchecks.io answers so with status 200.
    if (receiver.type === "heartbeat" && start.startsWith("OK (not found)"))
      return { reason: "it knows no such check", remedy: "Copy the URL of the check again" };
    if (status >= 200 && status < 300) return undefined;
    return {
      reason: `it has answered with status ${status}`,
      remedy: remedyFor(status),
      retryAfterMs: parseRetryAfter(headers["retry-after"] ?? "", Date.parse(headers.date ?? "") || batch.now),
      isOfMessage: OF_MESSAGE.includes(status),
    };
  } catch (error) {
    return connectionFailure(error as NodeJS.ErrnoException);
  }
};
