// Reads the challenges of registries, and gets tokens for them (Docker's token authentication and its OAuth variant).
import type { Answer } from "#base/node/http-client.ts";
import { basicAuth, type Credential } from "#base/registry-credentials.ts";
import { asObject, asString } from "../image-config.ts";
import { REMEDIES, RegistryFailure, statusFailure } from "./failure.ts";
import { httpUrl, type Request, readBody, readRefusal } from "./transport.ts";

export type BearerChallenge = {
  readonly scheme: "bearer";
  readonly realm: URL;
  readonly service: string;
  readonly scope: string;
};
export type Challenge = BearerChallenge | { readonly scheme: "basic" };
export type Token = { readonly value: string; readonly lifetimeMs: number };

const MAX_TOKEN_BYTES = 1 << 20;
const DEFAULT_LIFETIME_S = 60;

/** Reads WWW-Authenticate (RFC 9110, 11.6.1), which may offer several schemes. */
export const challengeIn = ({ headers, url }: Pick<Answer, "headers" | "url">): Challenge | undefined => {
  const schemes = new Map<string, Map<string, string>>();
  let parameters = new Map<string, string>();
  const parts = (headers["www-authenticate"] ?? "").matchAll(/([\w-]+)(?:\s*=\s*(?:"((?:[^"\\]|\\.)*)"|([^\s,]*)))?/g);
  for (const [, name = "", quoted, plain] of parts) {
    const value = quoted?.replace(/\\(.)/g, "$1") ?? plain;
    if (value !== undefined) parameters.set(name.toLowerCase(), value);
    else {
      parameters = new Map();
      schemes.set(name.toLowerCase(), parameters);
    }
  }
  const { realm, service = "", scope = "" } = Object.fromEntries(schemes.get("bearer") ?? []);
  if (realm !== undefined) return { scheme: "bearer", realm: httpUrl(realm, url), service, scope };
  return schemes.has("basic") ? { scheme: "basic" } : undefined;
};

export const tokenRequest = ({ realm, service, scope }: BearerChallenge, credential?: Credential): [URL, Request] => {
  if (credential?.identityToken) {
    const form = {
      grant_type: "refresh_token",
      refresh_token: credential.identityToken,
      client_id: "tswarm",
      service,
      scope,
    };
    const headers = { "content-type": "application/x-www-form-urlencoded" };
    return [realm, { method: "POST", headers, body: new URLSearchParams(form).toString() }];
  }
  const url = new URL(realm);
  if (service !== "") url.searchParams.append("service", service);
  for (const item of scope.split(" ").filter(Boolean)) url.searchParams.append("scope", item);
  if (credential === undefined) return [url, {}];
  url.searchParams.append("account", credential.username);
  return [url, { headers: { authorization: `Basic ${basicAuth(credential)}` } }];
};

const tokenIn = (body: Buffer): Token | undefined => {
  try {
    const { token, access_token, expires_in } = asObject(JSON.parse(body.toString()));
    const value = asString(token || access_token);
    const seconds = Number(expires_in) > 0 ? Number(expires_in) : DEFAULT_LIFETIME_S;
    return /^[ -~]+$/.test(value) ? { value, lifetimeMs: seconds * 1_000 } : undefined;
  } catch {
    return undefined;
  }
};

export const readToken = async (registry: string, answer: Answer): Promise<Token> => {
  const service = `the token service ${answer.url.host}`;
  if (answer.status !== 200) {
    const refusal = await readRefusal(answer);
    const failure = statusFailure(registry, refusal, service);
    // OAuth reports an expired refresh token with status 400.
    if (!refusal.body.includes("invalid_grant")) throw failure;
    throw new RegistryFailure("forbidden", failure.message, REMEDIES.login(registry));
  }
  const token = tokenIn(await readBody(answer, MAX_TOKEN_BYTES));
  if (token !== undefined) return token;
  throw new RegistryFailure("unavailable", `${service} has sent no token`, REMEDIES.later, { retry: "always" });
};
