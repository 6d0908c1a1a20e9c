// Applies the cluster's autolock setting to the files of this manager. They are locked with the unlock key, or with the
// node's own private key if autolock is off. Each change of the lock also creates a new data key. So whoever could read
// the disk before can't read what is written afterwards.
//
// One key must open both the key file and the identity file at every moment. So the order of changes is: first the key
// file gets a second box for the new key, then the agent seals the identity file with the new key, and then the box for
// the old key is removed. After a crash, the next start continues where it stopped. The key file contains the version
// of the lock, so that older versions which the log replays at a start are ignored.
import type { Logger } from "#base/log.ts";
import type { BoxKey } from "#base/node/sealed-box.ts";
import type { AgentPipe } from "#control-plane/manager/agent-pipe.ts";
import type { State } from "#control-plane/state/types.ts";
import { type KeyFile, nodeWrappingKey, unlockWrappingKey } from "#control-plane/store/log/raft/key-file.ts";

export type FollowLock = {
  readonly state: Pick<State, "cluster" | "watch">;
  readonly keys: KeyFile;
  readonly agent: Pick<AgentPipe, "sealIdentity">;
  /** The node's current private key in PEM. It changes when the certificate is renewed. */
  readonly keyPem: () => string;
  readonly logger: Logger;
  /** Called if the files can't be written. */
  readonly onFailure: (error: unknown) => void;
};

/** Follows the cluster's lock. Returns a function to call after the node's private key has changed. */
export const followLock = ({ state, keys, agent, keyPem, logger, onFailure }: FollowLock): (() => void) => {
  let working = false;
  let isDirty = false;

  const settle = async (): Promise<void> => {
    isDirty = true;
    if (working) return;
    working = true;
    try {
      while (isDirty) {
        isDirty = false;
        await applyLock();
      }
    } catch (error) {
      onFailure(error);
    } finally {
      working = false;
    }
  };

  const applyLock = async (): Promise<void> => {
    const cluster = state.cluster();
    if (cluster === undefined || cluster.lockVersion < keys.lockVersion) return;
    const { unlockKey, lockVersion } = cluster;
    const own = keyPem();
    const wanted: BoxKey = unlockKey === "" ? nodeWrappingKey(own) : unlockWrappingKey(unlockKey);
    if (lockVersion > keys.lockVersion) {
      keys.rotate(lockVersion, wanted);
      logger.info("changing the lock of the manager's files", { version: lockVersion, autolock: unlockKey !== "" });
    } else if (keys.openedBy.join() === wanted.id) return;
    else keys.add(wanted);
    if (await agent.sealIdentity(unlockKey, own)) keys.keepOnly(wanted);
  };

  state.watch(({ events, restored }) => {
    if (restored || events.some(({ table }) => table === "cluster")) void settle();
  });
  void settle();
  return () => void settle();
};
