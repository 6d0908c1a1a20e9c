// Which services get a rotated secret although their update waits. orchestrator/rollout/interim-rotation.ts gives it to them.

import { triesRotations } from "#control-plane/orchestrator/rollout/completed-before.ts";
import { withPresentSecrets } from "#control-plane/scheduler/present-secrets.ts";
import type { ReadTx, Tx, WriteContext } from "#control-plane/state/types.ts";
import type { Service, SharedFile } from "#proto/gen/types.ts";
import { objectName } from "#proto/model/object-names.ts";
import { stableRevisionOf } from "#proto/model/revision.ts";
import { isJob } from "#proto/model/service.ts";
import { isLive } from "#proto/model/task.ts";
import { referencesTo } from "./files.ts";
import { isMigration } from "./migrations.ts";
import { isUnproven } from "./rollback.ts";

const hasWaitingRelease = (service: Service): boolean => service.waitsFor !== "" && isUnproven(service);

const needsUnprovenMigration = (tx: ReadTx, { spec }: Service): boolean =>
  spec!.dependsOn.some(({ service, completed }) => {
    const migration = completed ? tx.serviceByName(service) : undefined;
    return migration !== undefined && !triesRotations(tx, migration);
  });

const isServer = (tx: ReadTx, service: Service): boolean =>
  !isJob(service.spec) && !stableRevisionOf(service)?.isMigration && !isMigration(tx, service);

/** The servers with replicas that use the secret, and whose update would wait whatever its value is. Ask before they are updated. */
export const heldUsersOf = (tx: ReadTx, secret: SharedFile): Service[] =>
  [...tx.all("service")].filter((service) => {
    if (service.pendingDelete || !(hasWaitingRelease(service) || needsUnprovenMigration(tx, service))) return false;
    const tasks = tx.tasksOfService(service.id).filter(isLive);
    const versions = tasks.flatMap(({ spec }) => referencesTo({ ...service.spec!, task: spec }, secret));
    const isDue = versions.some(({ id }) => id !== secret.id || service.interimRotation !== undefined);
    return isDue && isServer(tx, service);
  });

export const beginInterimRotation = (tx: Tx, { now }: WriteContext, id: string, secret: SharedFile): void => {
  const service = tx.get("service", id)!;
  const former = service.previousSpec;
  // The stable revision keeps this value if a deployment brings another one.
  const previousSpec =
    former && isUnproven(service) ? { ...former, task: withPresentSecrets(tx, former.task) } : former;
  const interimRotation = { startedAt: now, failure: "", secret: objectName(secret) };
  tx.put("service", { ...service, previousSpec, interimRotation });
};

export const interimWarnings = (service: Service): string[] =>
  hasWaitingRelease(service)
    ? [
        `the update of ${objectName(service)} waits for ${service.waitsFor}. Meanwhile, the version that runs gets the new value`,
      ]
    : [];
