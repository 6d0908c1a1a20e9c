// One attempt to get a certificate from an authority. The state has the order's URL, key and challenge, and the authority has
// its progress. So an attempt can end anywhere, and the next one continues, also on another leader.
import type { Clock } from "#base/clock.ts";
import { sameData } from "#base/same-data.ts";
import { sleepWith } from "#base/sleep.ts";
import type { CertificateOrder, Challenge, IssuedCertificate } from "#proto/gen/certificate.ts";
import type { AcmeConfig } from "#proto/gen/route.ts";
import { isWildcard } from "#proto/model/certificate.ts";
import type { Login, Offers, OrderState } from "./acme/requests.ts";
import { createOrder, finalizeOrder, readOrder, requestValidation } from "./acme/thread.ts";
import { acceptChain } from "./chain.ts";
import { AttemptError, type Failure, failureMessage, failureOf } from "./failure.ts";
import type { Issuers } from "./issuers.ts";
import { explainRejection } from "./rejection.ts";
import type { Store } from "./store.ts";

export const ATTEMPT_LIMIT_MS = 180_000;
const POLL_MS = 1_000;
/** ZeroSSL asks for a day while it needs seconds. The Retry-After of an error is obeyed in full. */
const LONGEST_POLL_MS = 60_000;
/** The proxies of a cluster's first route may still be starting. */
const SELF_CHECK_PAUSES_MS = [1_000, 1_500, 1_500];

export type Attempt = {
  readonly host: string;
  readonly authority: AcmeConfig;
  readonly store: Store;
  readonly issuers: Issuers;
  readonly clock: Clock;
  readonly signal: AbortSignal;
  nodesCaughtUp(): Promise<unknown>;
  isOwn(address: string): boolean;
  resolve(): Promise<readonly string[]>;
  selfCheck(challenge: Challenge): Promise<Failure | undefined>;
  /** Resolves when DNS has the TXT record. */
  publishRecord(value: string): Promise<void>;
};

const isAfterRejection = ({ host, store, clock }: Attempt): boolean =>
  clock.now() < (store.get(host)?.failure?.rejections?.waitUntil ?? 0);

/**
 * Returns the failure of the self-check. Behind NAT or with split DNS it fails although the authority succeeds, so it only
 * ends the attempt while the authority's last rejection is recent.
 */
const checkFirst = async (attempt: Attempt, challenge: Challenge): Promise<Failure | undefined> => {
  await attempt.nodesCaughtUp();
  let failure = await attempt.selfCheck(challenge);
  if (failure && isAfterRejection(attempt)) throw new AttemptError({ ...failure, selfCheck: failure.code });
  for (const ms of SELF_CHECK_PAUSES_MS) {
    if (failure === undefined || attempt.signal.aborted) break;
    await sleepWith(attempt.clock)(ms, attempt.signal);
    failure = await attempt.selfCheck(challenge);
  }
  attempt.signal.throwIfAborted();
  return failure;
};

const accept = (
  { host, clock }: Attempt,
  { keyPem, directory }: CertificateOrder,
  chainPem: string,
): IssuedCertificate => {
  try {
    return acceptChain(host, { chainPem, keyPem, directory }, clock.now());
  } catch (error) {
    throw new AttemptError({ ...failureOf(error), isRejection: true });
  }
};

/** What has gone wrong in an attempt without ending it. */
type Setbacks = { dns?: Failure; selfCheck?: Failure | undefined };

/**
 * Puts a challenge in place, and returns its URL. DNS-01 comes first, because it does not depend on the way to the nodes.
 * HTTP-01 remains for the domains that the provider does not have. A rejection ends the order, so the next one
 * takes HTTP-01 if the authority has not found the record.
 */
const prepareChallenge = async (
  attempt: Attempt,
  order: CertificateOrder,
  { http, dns }: Offers,
  setbacks: Setbacks,
): Promise<string> => {
  const { host, authority, store } = attempt;
  const hasChoice = http !== undefined && !isWildcard(host);
  const rejected = store.get(host)?.failure?.rejections?.dnsDetail;
  if (hasChoice && rejected !== undefined) setbacks.dns = { code: "dns_record_missing", detail: rejected };
  else if (authority.dnsProvider && dns)
    try {
      await attempt.publishRecord(dns.value);
      return dns.url;
    } catch (error) {
      if (!hasChoice || !(error instanceof AttemptError)) throw error;
      setbacks.dns = error.failure;
    }
  if (http === undefined) {
    const detail = `the authority offers no usable ${authority.dnsProvider ? "DNS-01 or " : ""}HTTP-01 challenge`;
    throw new AttemptError({ code: "failed", detail, isRejection: true });
  }
  const challenges = [http.challenge];
  if (!sameData(challenges, order.challenges)) await store.update(host, { order: { ...order, challenges } });
  setbacks.selfCheck = await checkFirst(attempt, http.challenge);
  return http.url;
};

/** If both kinds of challenge have failed, only the user knows which one should work. */
const withDnsFailure = (error: unknown, dns: Failure | undefined): unknown => {
  const http = failureOf(error);
  if (dns === undefined || !(http.isRejection || http.selfCheck)) return error;
  return new AttemptError({
    ...http,
    code: dns.code,
    detail: `${dns.detail}. HTTP-01 has failed too: ${failureMessage(http)}`,
  });
};

const completeOrder = async (
  attempt: Attempt,
  login: Login,
  order: CertificateOrder,
  setbacks: Setbacks,
): Promise<IssuedCertificate> => {
  const { host, clock, signal } = attempt;
  let end = clock.monotonic() + ATTEMPT_LIMIT_MS;
  /** Some authorities show no progress until they have finished a step. */
  const done = new Set<OrderState["needs"]>();

  const advance = async (state: OrderState): Promise<void> => {
    if (state.needs === "request") await finalizeOrder(login, state.url, host, order.keyPem);
    if (state.needs !== "validation") return;
    const url = await prepareChallenge(attempt, order, state, setbacks);
    // The wait for DNS has its own limit.
    end = clock.monotonic() + ATTEMPT_LIMIT_MS;
    await requestValidation(login, url);
  };

  for (;;) {
    signal.throwIfAborted();
    const state = await readOrder(login, order.url);
    if (state.needs === "nothing") return accept(attempt, order, state.chainPem);
    if (state.needs === "replacement") {
      const observed = { addresses: await attempt.resolve(), selfCheck: setbacks.selfCheck, isOwn: attempt.isOwn };
      throw new AttemptError(explainRejection(state.failure, observed));
    }
    if (state.needs !== "time" && !done.has(state.needs)) {
      done.add(state.needs);
      await advance(state).catch(async (error) => {
        if (failureOf(error).isInProgress) return;
        // The authority refuses a step that a former leader has taken just before its end.
        const isOvertaken = failureOf(error).isRejection && (await readOrder(login, order.url)).needs !== state.needs;
        if (!isOvertaken) throw error;
      });
      continue;
    }
    const wantedMs = state.needs === "request" ? 0 : state.retryAfterMs;
    const retryAfterMs = Math.min(Math.max(POLL_MS, wantedMs), LONGEST_POLL_MS);
    if (clock.monotonic() + retryAfterMs > end)
      throw new AttemptError({ code: "authority_down", detail: "it has not finished the order yet", retryAfterMs });
    await sleepWith(clock)(retryAfterMs, signal);
  }
};

/** Throws AttemptError, or the error of a write. */
export const orderCertificate = async (attempt: Attempt): Promise<IssuedCertificate> => {
  const { host, authority, store, issuers, signal } = attempt;
  if (isWildcard(host) && !authority.dnsProvider)
    throw new AttemptError({ code: "wildcard", detail: "they need a challenge in DNS", isRejection: true });
  let order = store.get(host)?.order;
  if (!authority.dnsProvider && order?.challenges[0] && isAfterRejection(attempt))
    await checkFirst(attempt, order.challenges[0]);
  const setbacks: Setbacks = {};
  let account = store.issuers().account;
  try {
    account = await issuers.account(authority);
    signal.throwIfAborted();
    if (order?.account !== account.url) {
      order = await createOrder({ authority, account }, host);
      await store.update(host, { order });
    }
    return await completeOrder(attempt, { authority, account }, order, setbacks);
  } catch (error) {
    const { isAccountLost, isRejection } = failureOf(error);
    // `unauthorized` may concern only this order. If not, the next new order gets it too.
    const isAboutOrder = isRejection && order?.account === account?.url;
    if (account && isAccountLost && !isAboutOrder) await issuers.forget(account);
    throw withDnsFailure(error, setbacks.dns);
  }
};
