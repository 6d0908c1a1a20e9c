// Why a request to a registry has failed, and whether to repeat it. The code `unavailable` always means that the registry could not
// be asked. `not_found` and `forbidden` are its answers.
import { STATUS_CODES } from "node:http";
import { type ErrorCode, fieldError } from "#base/errors.ts";
import { coded } from "#proto/model/reasons.ts";
import { asArray, asObject, asString } from "../image-config.ts";

type Details = {
  /** "after-contact": only if the registry has answered before. Otherwise the node is probably offline. */
  readonly retry?: "always" | "after-contact" | undefined;
  readonly retryAfterMs?: number | undefined;
  /** The HTTP status, if the registry itself has answered. */
  readonly status?: number | undefined;
  /** The answer refuses the repository, and not the password. */
  readonly isDenied?: boolean | undefined;
  /** The registry refuses the request itself, so other credentials would not help. */
  readonly isRejected?: boolean | undefined;
  /** The time limit of the request has ended. */
  readonly isLate?: boolean | undefined;
};

/** Does not name the image: `naming` adds that. */
export class RegistryFailure extends Error {
  readonly code: ErrorCode;
  readonly remedy: string;
  readonly details: Details;

  constructor(code: ErrorCode, reason: string, remedy: string, details: Details = {}) {
    super(reason);
    this.code = code;
    this.remedy = remedy;
    this.details = details;
  }
}

/** Whether other credentials may get another answer. */
export const refusesLogin = (error: unknown): error is RegistryFailure =>
  error instanceof RegistryFailure && error.code === "forbidden" && !error.details.isRejected;

/** Runs `work`, and converts its failure to an error about the image. */
export const naming = async <T>(image: string, work: () => Promise<T>): Promise<T> => {
  try {
    return await work();
  } catch (error) {
    if (!(error instanceof RegistryFailure)) throw error;
    const text = `${image}: ${error.message}`;
    const reason =
      error.code === "forbidden" && error.details.isDenied ? coded("access_denied", { image }, text) : text;
    throw fieldError(error.code, "image", reason, error.remedy, error);
  }
};

export const REMEDIES = {
  name: "Check the name and the tag",
  network: "Check the address, and the node's network and DNS",
  later: "Try again later, or check the registry",
  rejected: "Ask the registry's administrator why it refuses this, or use another image",
  slowCache:
    "Check the registry and the node's network. If it is a cache that copies the image first, run `tsctl image pull`, which waits longer",
  wrongData: "The registry has sent wrong data. Push the image again, or use another registry",
  space: "Free space on the node, for example with `tsctl system prune`",
  blocked: "Use another registry, or change /etc/containers/registries.conf on the node",
  login: (host: string): string =>
    `Check the name, and log in with docker login, or on the node: tsctl login -u USER ${host}`,
  rateLimit: (host: string): string =>
    `Wait, use a mirror, or log in for a higher rate limit: tsctl login -u USER ${host}`,
  ca: (host: string): string =>
    `Copy the certificate of the registry's CA to /etc/docker/certs.d/${host}/ca.crt on the node`,
  http: (host: string): string =>
    `Allow HTTP for ${host} in /etc/containers/registries.conf on the node (insecure = true)`,
} as const;

export const wrongData = (reason: string): RegistryFailure =>
  new RegistryFailure("invalid", reason, REMEDIES.wrongData);

export const badConfiguration = (what: string, error: unknown): RegistryFailure =>
  new RegistryFailure(
    "unavailable",
    `${what} can't be used: ${oneLine((error as Error).message)}`,
    "Correct it on the node",
  );

/** Makes text of a registry safe for terminals, and short enough for the status of a task. */
export const oneLine = (text: string): string =>
  text
    .slice(0, 400)
    .replace(/[\s\p{Cc}]+/gu, " ")
    .trim()
    .replace(/\.$/, "");

/** Reads the errors of the distribution-spec, of Docker's token service and of OAuth, or plain text. */
const explanationIn = (body: string): string => {
  try {
    const { errors, details, message, error_description, error } = asObject(JSON.parse(body));
    const parts = asArray(errors)
      .map(asObject)
      .flatMap((item) => [asString(item.code).toLowerCase().replaceAll("_", " "), item.message]);
    return [...new Set([...parts, error, details, message, error_description].map(asString))]
      .filter(Boolean)
      .join(": ");
  } catch {
    return body.trimStart().startsWith("<") ? "" : body;
  }
};

/** Reads Retry-After, which is a number of seconds or a date. */
const waitMs = (retryAfter = "", serverDate = ""): number | undefined => {
  if (/^\d+(\.\d+)?$/.test(retryAfter)) return Number(retryAfter) * 1_000;
  const ms = Date.parse(retryAfter) - (Date.parse(serverDate) || Date.now());
  return ms > 0 ? ms : undefined;
};

export type Refusal = {
  readonly status: number;
  readonly headers: { readonly [Name in "retry-after" | "date" | "www-authenticate"]?: string | undefined };
  readonly body: string;
};

/** @param other who has answered, if it is not the registry: "the token service auth.example" */
export const statusFailure = (host: string, { status, headers, body }: Refusal, other?: string): RegistryFailure => {
  // Docker Hub's answer for repositories that are private or don't exist.
  const isDenied = headers["www-authenticate"]?.includes("insufficient_scope");
  const text = isDenied ? "denied: requested access to the resource is denied" : oneLine(explanationIn(body));
  const retryAfterMs = waitMs(headers["retry-after"], headers.date);
  const wait = retryAfterMs ? ` (retry after ${Math.ceil(retryAfterMs / 1_000)} s)` : "";
  const answer = `${other ?? host} answered ${status} ${STATUS_CODES[status] ?? "Error"}${wait}${text && `: ${text}`}`;
  const final: Details = { status: other === undefined ? status : undefined, isDenied: /\bdenied\b/.test(text) };
  const transient: Details = { ...final, retry: "always", retryAfterMs };
  if (status === 429)
    return new RegistryFailure("unavailable", `rate limit reached: ${answer}`, REMEDIES.rateLimit(host), transient);
  if (status === 401 || status === 403) return new RegistryFailure("forbidden", answer, REMEDIES.login(host), final);
  if (status === 404 && other === undefined) return new RegistryFailure("not_found", answer, REMEDIES.name, final);
  if (status === 407) return new RegistryFailure("unavailable", answer, "Check the agent's proxy variables");
  const isTransient = status === 408 || (status >= 500 && status !== 501);
  // Harbor, for example, answers 412 for an image with vulnerabilities.
  if (!isTransient && status >= 400 && status < 500 && other === undefined)
    return new RegistryFailure("forbidden", answer, REMEDIES.rejected, { status, isRejected: true });
  return new RegistryFailure("unavailable", answer, REMEDIES.later, isTransient ? transient : final);
};

const UNREACHABLE: Readonly<Record<string, string>> = {
  ECONNREFUSED: "connection refused",
  ENOTFOUND: "no such host",
  EAI_AGAIN: "the DNS lookup failed",
  ENETUNREACH: "network is unreachable",
  EHOSTUNREACH: "no route to host",
  ETIMEDOUT: "connection timed out",
};

/** Converts an error of a connection to `host`. `proxy` is the address of the proxy in between. */
export const connectionFailure = (host: string, error: unknown, proxy?: string): RegistryFailure => {
  if (error instanceof RegistryFailure) return error;
  const { code = "", message, statusCode = 0 } = error as NodeJS.ErrnoException & { statusCode?: number };
  const peer = proxy === undefined ? host : `${host} through the proxy ${proxy}`;
  const failure = (reason: string, remedy: string, retry?: Details["retry"]): RegistryFailure =>
    new RegistryFailure("unavailable", `can't reach ${peer}: ${oneLine(reason)}`, remedy, { retry });
  if (code === "ECONNRESET" || code === "EPIPE" || (code === "ERR_PROXY_TUNNEL" && !statusCode))
    return new RegistryFailure(
      "unavailable",
      `the connection to ${peer} was closed before the answer was complete`,
      REMEDIES.later,
      { retry: "always" },
    );
  if (/wrong version number|packet length too long/.test(message))
    return failure("it speaks HTTP, not HTTPS", REMEDIES.http(host));
  if (/alert (certificate|bad certificate|unknown ca)/.test(message))
    return failure(
      "it requires a valid client certificate",
      `Copy client.cert and client.key to /etc/docker/certs.d/${host} on the node`,
    );
  if (/CERT_(HAS_EXPIRED|NOT_YET_VALID|ALTNAME)/.test(code))
    return failure(`x509: ${message}`, "Check the registry's certificate and the node's clock");
  // After a semicolon, Node.js recommends one of its own flags.
  if (/CERT|UNABLE_TO_VERIFY/.test(code)) return failure(`x509: ${message.split(";")[0]}`, REMEDIES.ca(host));
  const remedy = proxy === undefined ? REMEDIES.network : "Check the proxy, and the agent's proxy variables";
  return failure(UNREACHABLE[code] ?? (message || code), remedy, statusCode >= 500 ? "always" : "after-contact");
};
