// The ACME settings of the cluster, together with the secrets that they name.
import type { ReadTx } from "#control-plane/state/types.ts";
import type { AcmeConfig } from "#proto/gen/route.ts";

/** With the ids of the present versions of its secrets, so that a rotation is a change of the settings. */
export type Authority = AcmeConfig & { readonly secretIds?: readonly string[] };

export const acmeSettings = (tx: Pick<ReadTx, "cluster" | "fileByName">): Authority | undefined => {
  const acme = tx.cluster()?.spec?.acme;
  const names = [acme?.dnsSecret, acme?.eabSecret].filter((name) => name !== undefined);
  return acme && { ...acme, secretIds: names.map((name) => tx.fileByName("secret", name)?.id ?? "") };
};
