// The steps of RFC 8555. They run in a thread that can end between any two of them, so they keep no state.
import "reflect-metadata"; // must be loaded before the @peculiar/x509 of acme-client
import { type Authorization, Client, type Order } from "acme-client";
import { createHostRequest, createKey } from "#base/node/x509.ts";
import type { Failure } from "#control-plane/controllers/certificates/failure.ts";
import type { ExternalAccount } from "#control-plane/operations/routes/acme-secrets.ts";
import type { AcmeAccount, CertificateOrder, Challenge } from "#proto/gen/certificate.ts";
import type { AcmeConfig } from "#proto/gen/route.ts";
import { lastRetryAfterMs, type Outcome, withAuthority } from "./http.ts";
import { validationFailure } from "./problems.ts";

export type Login = { readonly authority: AcmeConfig; readonly account: AcmeAccount };

/** The ways to prove a name that the authority offers. A request to `url` starts the validation. */
export type Offers = {
  readonly http?: { readonly url: string; readonly challenge: Challenge } | undefined;
  readonly dns?: { readonly url: string; readonly value: string } | undefined;
};

/** What an order needs next. */
export type OrderState =
  | ({ readonly needs: "validation"; readonly retryAfterMs: number } & Offers)
  | { readonly needs: "time"; readonly retryAfterMs: number }
  | { readonly needs: "request"; readonly url: string }
  | { readonly needs: "nothing"; readonly chainPem: string }
  | { readonly needs: "replacement"; readonly failure: Failure };

/** Tokens go to the proxies of all nodes. */
const TOKEN = /^[\w-]{1,256}$/;

/** By the key of their account. A client remembers the directory. */
const clients = new Map<string, Client>();

const withClient = <T>({ authority, account }: Login, work: (client: Client) => Promise<T>): Promise<Outcome<T>> => {
  const { directory, keyPem, url } = account;
  if (!clients.has(keyPem))
    clients.set(keyPem, new Client({ directoryUrl: directory, accountKey: keyPem, accountUrl: url }));
  return withAuthority(authority, () => work(clients.get(keyPem)!));
};

/** Creates an account, or changes the address of the one that has the key. */
export const registerAccount = (
  authority: AcmeConfig,
  knownKeyPem: string | undefined,
  external?: ExternalAccount,
): Promise<Outcome<AcmeAccount>> =>
  withAuthority(authority, async () => {
    const { directory, email } = authority;
    const keyPem = knownKeyPem ?? (await createKey());
    const client = new Client({
      directoryUrl: directory,
      accountKey: keyPem,
      ...(external && { externalAccountBinding: external }),
    });
    await client.createAccount({ termsOfServiceAgreed: true, contact: [`mailto:${email}`] });
    return { directory, email, keyPem, url: client.getAccountUrl() };
  });

export const createOrder = (login: Login, host: string): Promise<Outcome<CertificateOrder>> =>
  withClient(login, async (client) => {
    const keyPem = await createKey();
    const { url } = await client.createOrder({ identifiers: [{ type: "dns", value: host }] });
    return { directory: login.authority.directory, account: login.account.url, url, keyPem, challenges: [] };
  });

const rejected = (problem: unknown, challenge?: unknown): OrderState => ({
  needs: "replacement",
  failure: validationFailure(problem, challenge),
});

const offersIn = async (client: Client, challenges: Authorization["challenges"]): Promise<Offers> => {
  const usable = challenges.filter(({ token }) => typeof token === "string" && TOKEN.test(token));
  const [http, dns] = ["http-01", "dns-01"].map((wanted) => usable.find(({ type }) => type === wanted));
  return {
    http: http && {
      url: http.url,
      challenge: { token: http.token, keyAuthorization: await client.getChallengeKeyAuthorization(http) },
    },
    dns: dns && { url: dns.url, value: await client.getChallengeKeyAuthorization(dns) },
  };
};

export const readOrder = (login: Login, url: string): Promise<Outcome<OrderState>> =>
  withClient(login, async (client): Promise<OrderState> => {
    const order = await client.getOrder({ url } as Order);
    if (order.status === "valid") return { needs: "nothing", chainPem: String(await client.getCertificate(order)) };
    if (order.status === "ready") return { needs: "request", url: order.finalize };
    if (order.status === "processing") return { needs: "time", retryAfterMs: lastRetryAfterMs() };
    const [authorization] = await client.getAuthorizations({
      ...order,
      authorizations: order.authorizations.slice(0, 1),
    });
    const retryAfterMs = lastRetryAfterMs();
    const challenges = authorization?.challenges ?? [];
    // An authority that repeats a failed validation reports the error in the meantime (section 8.2).
    const failed = challenges.find(({ status, error }) => status === "invalid" || error !== undefined);
    if (order.status !== "pending") return rejected(failed?.error ?? order.error, failed);
    if (authorization?.status === "valid") return { needs: "time", retryAfterMs };
    if (failed !== undefined) return rejected(failed.error ?? order.error, failed);
    if (challenges.some(({ status }) => status !== "pending")) return { needs: "time", retryAfterMs };
    return { needs: "validation", retryAfterMs, ...(await offersIn(client, challenges)) };
  });

export const requestValidation = (login: Login, url: string): Promise<Outcome<void>> =>
  withClient(login, async (client) => {
    await client.completeChallenge({ url } as Parameters<Client["completeChallenge"]>[0]);
  });

export const finalizeOrder = (login: Login, url: string, host: string, keyPem: string): Promise<Outcome<void>> =>
  withClient(login, async (client) => {
    await client.finalizeOrder({ finalize: url } as Order, await createHostRequest(keyPem, host));
  });
