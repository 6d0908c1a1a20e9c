// The steps of RFC 8555. They run in a thread that can end between any two of them, so they keep no state.
import "reflect-metadata"; // must be loaded before the @peculiar/x509 of acme-client
import { Client, type Order } from "acme-client";
import { createHostRequest, createKey } from "#base/node/x509.ts";
import type { Failure } from "#control-plane/certificates/failure.ts";
import type { AcmeAccount, CertificateOrder, Challenge } from "#proto/gen/certificate.ts";
import type { AcmeConfig } from "#proto/gen/route.ts";
import { lastRetryAfterMs, type Outcome, withAuthority } from "./http.ts";
import { validationFailure } from "./problems.ts";

export type Login = { readonly authority: AcmeConfig; readonly account: AcmeAccount };

/** What an order needs next. */
export type OrderState =
  | { readonly needs: "validation"; readonly url: string; readonly challenge: Challenge; readonly retryAfterMs: number }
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
): Promise<Outcome<AcmeAccount>> =>
  withAuthority(authority, async () => {
    const { directory, email } = authority;
    const keyPem = knownKeyPem ?? (await createKey());
    const client = new Client({ directoryUrl: directory, accountKey: keyPem });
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
    const challenge = authorization?.challenges.find(({ type }) => type === "http-01");
    if (order.status !== "pending" || challenge?.status === "invalid")
      return rejected(challenge?.error ?? order.error, challenge);
    if (authorization?.status === "valid") return { needs: "time", retryAfterMs };
    if (typeof challenge?.token !== "string" || !TOKEN.test(challenge.token))
      return rejected({ detail: "the authority offers no usable HTTP-01 challenge" });
    // An authority that repeats a failed validation reports the error in the meantime (section 8.2).
    if (challenge.error !== undefined) return rejected(challenge.error, challenge);
    if (challenge.status !== "pending") return { needs: "time", retryAfterMs };
    const keyAuthorization = await client.getChallengeKeyAuthorization(challenge);
    return {
      needs: "validation",
      url: challenge.url,
      challenge: { token: challenge.token, keyAuthorization },
      retryAfterMs,
    };
  });

export const requestValidation = (login: Login, url: string): Promise<Outcome<void>> =>
  withClient(login, async (client) => {
    await client.completeChallenge({ url } as Parameters<Client["completeChallenge"]>[0]);
  });

export const finalizeOrder = (login: Login, url: string, host: string, keyPem: string): Promise<Outcome<void>> =>
  withClient(login, async (client) => {
    await client.finalizeOrder({ finalize: url } as Order, await createHostRequest(keyPem, host));
  });
