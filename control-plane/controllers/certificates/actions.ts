// Carries out the steps of plan.ts, and stores their results.
import type { Clock } from "#base/clock.ts";
import { createFairLimiter } from "#base/flow-control/fair-limiter.ts";
import type { Logger } from "#base/log.ts";
import type { Dispatcher } from "#control-plane/nodes/dispatcher/dispatcher.ts";
import type { ReplicatedState } from "#control-plane/store/replicated-state.ts";
import type { IssuedCertificate } from "#proto/gen/certificate.ts";
import { wildcardOf } from "#proto/model/certificate.ts";
import { createRecords } from "./dns/records.ts";
import { failureOf, recordFailure } from "./failure.ts";
import { createIssuers } from "./issuers.ts";
import { isClusterAddress, untilNodesCaughtUp } from "./nodes.ts";
import { ATTEMPT_LIMIT_MS, orderCertificate } from "./order.ts";
import { type Action, markedUsed } from "./plan.ts";
import { checkChallenge, type Reach, SYSTEM_REACH } from "./self-check.ts";
import type { Authority } from "./settings.ts";
import { openStore } from "./store.ts";

export const CONCURRENT_ORDERS = 5;
const CONCURRENT_OTHERS = 16;

export type CertificateOptions = {
  readonly replicated: Pick<ReplicatedState, "state" | "write">;
  readonly dispatcher: Pick<Dispatcher, "caughtUp">;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly reach?: Reach;
};

type Job = { readonly host: string; readonly authority: Authority | undefined; readonly signal: AbortSignal };

/** Rejects if the job was cancelled, or if its result could not be stored. */
export type Act = (action: Action, job: Job) => Promise<void>;

/** @param ended must be aborted when the leadership ends or the settings change */
export const createActions = (options: CertificateOptions, ended: AbortSignal): Act => {
  const { replicated, dispatcher, clock, logger, reach = SYSTEM_REACH } = options;
  const { state } = replicated;
  const issuers = createIssuers(openStore(replicated, ended), clock);
  const records = createRecords(clock, logger);
  const orders = createFairLimiter(CONCURRENT_ORDERS, clock, 2 * ATTEMPT_LIMIT_MS);
  const others = createFairLimiter(CONCURRENT_OTHERS, clock);

  const act: Act = async (action, { host, authority, signal }) => {
    signal.throwIfAborted();
    const store = openStore(replicated, signal);

    const storeResult = async (attempt: Promise<IssuedCertificate>): Promise<void> => {
      try {
        const issued = await attempt;
        await store.update(host, { issued, order: undefined, failure: undefined });
        logger.info("certificate issued", { host, issuer: issued.issuer });
      } catch (error) {
        const cause = failureOf(error);
        const failure = recordFailure(store.get(host)?.failure, cause, authority, clock.now());
        await store.update(host, cause.isRejection ? { failure, order: undefined } : { failure });
        logger.warn("failed to get a certificate", { host, reason: failure.message, attempts: failure.attempts });
      }
    };

    switch (action) {
      case "delete":
        return store.delete(host);
      case "mark-unused":
        return store.update(host, { unusedSince: clock.now() });
      case "mark-used":
        return store.update(host, markedUsed(store.get(host)!, authority));
      case "remove-records":
        return records.remove({ host, store, signal });
      case "share": {
        const issued = store.get(wildcardOf(host)!)?.issued;
        return issued && store.update(host, { issued, order: undefined, failure: undefined });
      }
      case "stand-in":
        return store.update(host, { issued: await issuers.issueLocally(host) });
      case "issue-locally":
        return storeResult(issuers.issueLocally(host));
      case "order":
        return storeResult(
          orderCertificate({
            host,
            authority: authority!,
            store,
            issuers,
            clock,
            signal,
            nodesCaughtUp: () => untilNodesCaughtUp(state, dispatcher, clock, signal),
            isOwn: (address) => isClusterAddress(state, address),
            publishRecord: (value) => records.publish({ host, store, signal }, authority!, value),
            resolve: () => reach.resolve(host).catch(() => []),
            selfCheck: (challenge) =>
              checkChallenge(host, challenge, reach, (address) => isClusterAddress(state, address)),
          }),
        );
    }
  };

  return (action, job) => {
    // Many hosts that keep failing must not delay the others.
    const group = state.get("certificate", job.host)?.failure ? "failing" : "others";
    return (action === "order" ? orders : others).run(group, () => act(action, job));
  };
};
