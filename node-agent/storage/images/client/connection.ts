// Sends authenticated requests to one registry. Remembers its protocol, its kind of authentication and its tokens.

import { LRUCache } from "lru-cache";
import type { Answer } from "#base/node/http-client.ts";
import { basicAuth, type Credential } from "#base/registry-credentials.ts";
import { createSharedWork } from "../shared-work.ts";
import { REMEDIES, RegistryFailure, statusFailure } from "./failure.ts";
import type { Endpoint } from "./registries-conf.ts";
import { type Challenge, challengeIn, readToken, tokenRequest } from "./token.ts";
import { ANSWER_LIMIT_MS, isSubdomain, type Request, readRefusal, type Transport } from "./transport.ts";

export type Access = {
  /** Such as "repository:library/web:pull". */
  readonly scope: string;
  /** Only called if the registry asks for authentication. */
  readonly credential: () => Promise<Credential | undefined>;
};

/** Returns a successful answer, or throws a RegistryFailure. `path` begins with /v2/. */
export type Connection = (path: string, request: Request, access: Access) => Promise<Answer>;

type Api = { readonly origin: string; challenge: Challenge | undefined };

/** Finds out whether a registry uses TLS, and how it authenticates. */
const ping = async (send: Transport, { host, isInsecure }: Endpoint, signal: AbortSignal): Promise<Api> => {
  const address = host === "docker.io" ? "registry-1.docker.io" : host;
  if (!URL.canParse(`https://${address}`))
    throw new RegistryFailure("invalid", `${host} is not an address`, "Write it as HOST[:PORT]");
  const request: Request = { signal, limitMs: isInsecure ? ANSWER_LIMIT_MS / 2 : ANSWER_LIMIT_MS };
  let url = new URL(`https://${address}/v2/`);
  const answer = await send(url, request).catch(async (error) => {
    if (!isInsecure) throw error;
    url = new URL(`http://${address}/v2/`);
    const plain = await send(url, request);
    if (plain.status !== 400) return plain;
    // The answer of a server that does expect TLS.
    plain.discard();
    throw error;
  });
  const failure = statusFailure(host, await readRefusal(answer), host);
  if (failure.details.retry) throw failure;
  return { origin: url.origin, challenge: answer.url.origin === url.origin ? challengeIn(answer) : undefined };
};

/** The storage to which a registry redirects says nothing about the image or the login. A new link to it may work. */
const storageFailure = async (host: string, answer: Answer): Promise<RegistryFailure> => {
  const { message, details } = statusFailure(
    host,
    await readRefusal(answer),
    `the registry's storage ${answer.url.host}`,
  );
  return new RegistryFailure("unavailable", message, REMEDIES.later, {
    ...details,
    status: answer.status,
    retry: "always",
  });
};

export const createConnection = (send: Transport, endpoint: Endpoint): Connection => {
  const { host } = endpoint;
  const sharePing = createSharedWork<Api>();
  const shareToken = createSharedWork<string>();
  const tokens = new LRUCache<string, string>({ max: 256 });
  let known: Api | undefined;

  /** @param refused the header that the registry has just refused. A token can end before its stated time */
  const authorize = async (
    challenge: Challenge | undefined,
    access: Access,
    { signal }: Request,
    refused?: string,
  ): Promise<string | undefined> => {
    if (challenge === undefined) return undefined;
    const credential = await access.credential();
    if (challenge.scheme === "basic") return credential && `Basic ${basicAuth(credential)}`;
    const key = JSON.stringify([challenge.realm, access.scope, credential]);
    const cached = tokens.get(key);
    if (cached !== undefined && cached !== refused) return cached;
    const scope = [...new Set([access.scope, ...challenge.scope.split(" ")])].join(" ").trim();
    return shareToken(key, signal, async (ending) => {
      const [url, request] = tokenRequest({ ...challenge, scope }, credential);
      const { value, lifetimeMs } = await readToken(host, await send(url, { ...request, signal: ending }));
      // A request without a scope checks a password, so it needs a new token each time.
      if (access.scope !== "") tokens.set(key, `Bearer ${value}`, { ttl: Math.ceil(lifetimeMs * 0.9) });
      return `Bearer ${value}`;
    });
  };

  const authenticated: Connection = async (path, request, access) => {
    known ??= await sharePing(host, request.signal, (ending) => ping(send, endpoint, ending));
    const api = known;
    const sendWith = (url: URL, authorization: string | undefined): Promise<Answer> =>
      send(url, { ...request, headers: { ...request.headers, ...(authorization && { authorization }) } });
    const url = new URL(api.origin + path);
    // The scope of an earlier challenge belongs to another request.
    const general = api.challenge && { ...api.challenge, scope: "" };
    const authorization = await authorize(general, access, request);
    let answer = await sendWith(url, authorization);
    if (answer.status === 401 && answer.headers["www-authenticate"] !== undefined) {
      answer.discard();
      const challenge = challengeIn(answer);
      if (answer.url.origin === api.origin) {
        api.challenge = challenge;
        answer = await sendWith(url, await authorize(challenge, access, request, authorization));
      } else if (isSubdomain(url, answer.url)) {
        answer = await sendWith(answer.url, await authorize(challenge, access, request));
      } else {
        // The registry redirects to another one, which gets none of its credentials.
        const scope = challenge?.scheme === "bearer" ? challenge.scope : "";
        const anonymous: Access = { scope, credential: async () => undefined };
        answer = await sendWith(answer.url, await authorize(challenge, anonymous, request));
      }
    }
    if (answer.status === 200 || answer.status === 206) return answer;
    if (answer.url.origin !== api.origin && /\/blobs\/[^/]+$/.test(path)) throw await storageFailure(host, answer);
    throw statusFailure(host, await readRefusal(answer));
  };

  return (path, request, access) =>
    authenticated(path, request, access).catch((error) => {
      // The registry may come back with other settings. One that has turned on TLS answers 400.
      if (error instanceof RegistryFailure && (error.code === "unavailable" || error.details.isRejected))
        known = undefined;
      throw error;
    });
};
