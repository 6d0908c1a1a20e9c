// Keeps the recovery secret of a log in etcd equal to the one in the cluster's state.

import { Mutex } from "#base/flow-control/mutex.ts";
import type { Logger } from "#base/log.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { LeaderComponent } from "#control-plane/store/leadership.ts";
import type { EtcdLog } from "#control-plane/store/log/etcd/etcd-log.ts";
import type { CommitHook } from "#control-plane/store/replicated-state.ts";
import { recoverySecretOf } from "#proto/model/datastore.ts";

export const followRecoverySecret = (
  state: Pick<ReadTx, "cluster">,
  log: Pick<EtcdLog, "setRecoverySecret">,
  logger: Logger,
): LeaderComponent & { readonly aroundCommit: CommitHook } => {
  const mutex = new Mutex();
  /** A write that fails ends the term, so the next leader repeats it. */
  const reconcile = (): Promise<void> =>
    log
      .setRecoverySecret(recoverySecretOf(state.cluster()!))
      .catch((error) => logger.warn("failed to change the keys of the data in etcd", { error }));

  return {
    start: () => mutex.run(reconcile),
    stop: () => {},
    aroundCommit({ changes }, commit) {
      const before = state.cluster();
      const written = changes.find(({ table }) => table === "cluster")?.object?.object;
      if (before === undefined || written?.$case !== "cluster") return commit();
      const secret = recoverySecretOf(written.value);
      if (secret === recoverySecretOf(before)) return commit();
      // The keys change first. Otherwise the former secret would open the entry that contains the new one.
      return mutex.run(() => log.setRecoverySecret(secret).then(commit).finally(reconcile));
    },
  };
};
