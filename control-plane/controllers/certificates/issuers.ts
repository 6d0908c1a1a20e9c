// The local CA and the account at the authority. Each is created when the first host needs it.
import { X509Certificate } from "node:crypto";
import type { Clock } from "#base/clock.ts";
import { createKey, createLocalCa, issueHostCertificate } from "#base/node/x509-thread.ts";
import { type ExternalAccount, readExternalAccount } from "#control-plane/operations/routes/acme-secrets.ts";
import type { AcmeAccount, IssuedCertificate, LocalCa } from "#proto/gen/certificate.ts";
import type { AcmeConfig } from "#proto/gen/route.ts";
import { registerAccount } from "./acme/thread.ts";
import { acceptChain, detailsOf } from "./chain.ts";
import { AttemptError } from "./failure.ts";
import type { Store } from "./store.ts";

const LOCAL_VALIDITY_MS = 90 * 24 * 3_600_000;

export type Issuers = {
  issueLocally(host: string): Promise<IssuedCertificate>;
  /** All calls must have the same settings. */
  account(authority: AcmeConfig): Promise<AcmeAccount>;
  forget(account: AcmeAccount): Promise<void>;
};

/** Calls that overlap share the result of the first. */
const shared = <Args extends unknown[], T>(work: (...args: Args) => Promise<T>): typeof work => {
  let running: Promise<T> | undefined;
  return (...args) => {
    running ??= work(...args).finally(() => {
      running = undefined;
    });
    return running;
  };
};

const externalAccountOf = (store: Store, { eabSecret }: AcmeConfig): ExternalAccount | undefined => {
  if (eabSecret === undefined) return undefined;
  const data = store.secret(eabSecret);
  const read = data ? readExternalAccount(data) : { reason: "does not exist" };
  if ("reason" in read)
    throw new AttemptError({ code: "account_refused", detail: `secret ${eabSecret} ${read.reason}` });
  return read;
};

export const createIssuers = (store: Store, clock: Clock): Issuers => {
  const localCa = shared(async (): Promise<LocalCa> => {
    const known = store.issuers().localCa;
    if (known && detailsOf(new X509Certificate(known.certificatePem)).notAfter > clock.now() + LOCAL_VALIDITY_MS)
      return known;
    const { keyPem, certificatePem } = await createLocalCa(clock.now());
    const created = { keyPem, certificatePem: `${certificatePem}\n` };
    await store.updateIssuers({ localCa: created });
    return created;
  });

  /** Some authorities bind only one key to an external account, so it must outlive an answer that is lost. */
  const keyToBind = async ({ directory }: AcmeConfig, { kid }: ExternalAccount): Promise<string> => {
    const pending = store.issuers().pendingAccount;
    if (pending?.directory === directory && pending.eabKeyId === kid) return pending.keyPem;
    const keyPem = await createKey();
    await store.updateIssuers({ pendingAccount: { directory, email: "", url: "", keyPem, eabKeyId: kid } });
    return keyPem;
  };

  return {
    async issueLocally(host) {
      const ca = await localCa();
      const { keyPem, certificatePem } = await issueHostCertificate(ca, host, clock.now(), LOCAL_VALIDITY_MS);
      return acceptChain(host, { keyPem, chainPem: certificatePem, directory: "" }, clock.now());
    },
    account: shared(async (authority) => {
      const stored = store.issuers().account;
      const external = externalAccountOf(store, authority);
      // An account is bound when it is created, and for good.
      const isBound = external === undefined || external.kid === stored?.eabKeyId;
      const known = isBound && stored?.directory === authority.directory ? stored : undefined;
      if (known?.email === authority.email) return known;
      const keyPem = known?.keyPem ?? (external && (await keyToBind(authority, external)));
      const registered = await registerAccount(authority, keyPem, external);
      const account = { ...registered, eabKeyId: external?.kid ?? known?.eabKeyId };
      await store.updateIssuers({ account, pendingAccount: undefined });
      return account;
    }),
    async forget({ keyPem }) {
      if (store.issuers().account?.keyPem === keyPem) await store.updateIssuers({ account: undefined });
    },
  };
};
