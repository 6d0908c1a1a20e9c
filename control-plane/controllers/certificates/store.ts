import type { Tx } from "#control-plane/state/types.ts";
import type { ReplicatedState } from "#control-plane/store/replicated-state.ts";
import { Issuers } from "#proto/gen/certificate.ts";
import { HostCertificate } from "#proto/gen/types.ts";

/** Certificates and their issuers in the state. */
export type Store = {
  get(host: string): HostCertificate | undefined;
  update(host: string, fields: Partial<HostCertificate>): Promise<void>;
  delete(host: string): Promise<void>;
  /** The data of its present version. */
  secret(name: string): Buffer | undefined;
  issuers(): Issuers;
  updateIssuers(fields: Partial<Issuers>): Promise<void>;
};

/** Writes fail after `signal` is aborted, so work that was cancelled can't overwrite that of its successor. */
export const openStore = (replicated: Pick<ReplicatedState, "state" | "write">, signal: AbortSignal): Store => {
  const { state } = replicated;
  const write = async (operation: (tx: Tx) => void): Promise<void> => {
    await replicated.write((tx) => {
      signal.throwIfAborted();
      operation(tx);
    });
  };
  return {
    get: (host) => state.get("certificate", host),
    update: (host, fields) =>
      write((tx) => {
        const stored = tx.get("certificate", host) ?? HostCertificate.fromPartial({ id: host });
        tx.put("certificate", { ...stored, ...fields });
      }),
    delete: (host) => write((tx) => tx.delete("certificate", host)),
    secret: (name) => state.fileByName("secret", name)?.spec?.data,
    issuers: () => state.cluster()?.issuers ?? Issuers.fromPartial({}),
    updateIssuers: (fields) =>
      write((tx) => {
        const cluster = tx.cluster()!;
        tx.put("cluster", { ...cluster, issuers: { ...cluster.issuers, ...fields } });
      }),
  };
};
