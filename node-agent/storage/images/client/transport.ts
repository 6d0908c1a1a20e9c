// HTTP for one registry, its token service and its storage.

import type { SecureContext } from "node:tls";
import {
  type Answer,
  createHttpClient,
  type HttpClient,
  type HttpFailure,
  type HttpRequest,
  keepsTls,
  parseHttpUrl,
} from "#base/node/http-client.ts";
import { readUpTo } from "#base/read-up-to.ts";
import { trustSystemCas } from "./certificates.ts";
import { badConfiguration, connectionFailure, REMEDIES, type Refusal, RegistryFailure, wrongData } from "./failure.ts";
import type { HostConfig } from "./host-config.ts";

/** How long a registry may take for a small request. */
export const ANSWER_LIMIT_MS = 15_000;
const MAX_ERROR_BYTES = 64 << 10;

export type Request = HttpRequest & {
  /** Replaces the usual remedy when `limitMs` has ended. */
  readonly remedyIfLate?: string;
};

export type Transport = HttpClient<Request>;

export const readBody = async (answer: Answer, maxBytes: number): Promise<Buffer> => {
  const body = await readUpTo(answer.body, maxBytes);
  if (body.length > maxBytes) throw wrongData(`the answer of ${answer.url.host} has more than ${maxBytes} bytes`);
  return body;
};

/** The status counts even if the body can't be read. */
export const readRefusal = async (answer: Answer): Promise<Refusal> => ({
  ...answer,
  body: await readBody(answer, MAX_ERROR_BYTES).then(String, () => ""),
});

const timeoutFailure = (
  { url, ms, isConnected }: HttpFailure & { kind: "timeout" },
  { maxSilenceMs, remedyIfLate }: Request,
): RegistryFailure => {
  const remedy = "Check the registry and the node's network, and try again";
  if (maxSilenceMs !== undefined)
    return new RegistryFailure("unavailable", `${url.host} has sent nothing for ${ms / 1_000} s`, remedy);
  const reason = `${url.host} did not answer within ${ms / 1_000} s`;
  const details = { retry: "always", isLate: isConnected } as const;
  return new RegistryFailure("unavailable", reason, (isConnected && remedyIfLate) || remedy, details);
};

const explain = (failure: HttpFailure, request: Request): RegistryFailure => {
  switch (failure.kind) {
    case "connection":
      return connectionFailure(failure.url.host, failure.error, failure.proxy?.host);
    case "timeout":
      return timeoutFailure(failure, request);
    case "proxy":
      return badConfiguration(failure.variable, failure.error);
    case "redirect":
      return new RegistryFailure("unavailable", failure.text, REMEDIES.later);
  }
};

/** Reads a URL that a server has sent. */
export const httpUrl = (text: string, base: URL): URL => {
  const url = parseHttpUrl(text, base);
  if (url !== undefined) return url;
  throw new RegistryFailure("unavailable", `${base.host} refers to an address that is no HTTP URL`, REMEDIES.later);
};

/** As in Go, a subdomain may have the credentials of its registry. */
export const isSubdomain = (from: URL, to: URL): boolean => to.host.endsWith(`.${from.host}`) && keepsTls(from, to);

export const createTransport = (host: HostConfig, secureContext: SecureContext, isInsecure: boolean): Transport =>
  createHttpClient({
    limitMs: ANSWER_LIMIT_MS,
    explain,
    followsRedirects: true,
    keepsConnections: true,
    env: host.env,
    secureContext,
    isInsecure,
    onSecureProxy: () => trustSystemCas(host),
  });
