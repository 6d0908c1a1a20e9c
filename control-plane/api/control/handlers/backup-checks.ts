// The calls of the Control API that say whether a recovery would work.
import { fieldError, TswarmError } from "#base/errors.ts";
import { repositoryOf } from "#control-plane/operations/cluster/backup-settings.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { backupStatus } from "#control-plane/volumes/backup/status.ts";
import { type Verifying, verifyBackups } from "#control-plane/volumes/backup/verify.ts";
import { type Listing, readListing, SETTINGS } from "#control-plane/volumes/repository.ts";
import { limitsOf } from "./limits.ts";
import type { ControlHandlers, StateAccess } from "./state-access.ts";

const listingOrReason = async (tx: ReadTx, signal: AbortSignal): Promise<Listing> => {
  if (tx.cluster()?.spec?.backup === undefined) return { snapshots: [], incomplete: "" };
  return readListing(repositoryOf(tx), SETTINGS, signal).catch((error) => ({
    snapshots: [],
    incomplete: TswarmError.from(error).message,
  }));
};

export const backupCheckHandlers = ({ read, writeAlone }: StateAccess) => {
  /** Each call runs restic on the leader, maybe for hours. */
  const busyDeployers = new Set<string | undefined>();
  return {
    async getBackupStatus(_, { signal }) {
      const listing = await listingOrReason(await read((tx) => tx), signal);
      return { items: await read((tx) => backupStatus(tx, Date.now(), listing)) };
    },
    async *verifyBackups({ volumes }, call) {
      const { account, signal } = call;
      const limits = limitsOf(call);
      if (limits && busyDeployers.has(account))
        throw fieldError("conflict", "user", `${account} verifies backups already`, "Wait until that has ended");
      busyDeployers.add(account);
      try {
        // The results are the leader's own, and damage concerns the whole cluster, whoever has asked.
        const asLeader = { ...call, limits: undefined };
        const write: Verifying["write"] = (operation) => writeAlone(asLeader, operation);
        const state = await read((tx) => tx);
        yield* verifyBackups({ state, signal, write }, { volumes, ownsVolume: limits?.ownsVolume });
      } finally {
        busyDeployers.delete(account);
      }
    },
  } satisfies ControlHandlers;
};
