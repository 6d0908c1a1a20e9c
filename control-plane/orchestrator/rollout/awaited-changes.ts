// A new version may need the work of a migration, and a migration the update of its database. A change that is rolled back,
// scaled to 0 or removed looks as if nothing were left to do. So the new version records the changes that it has waited for.

import type { ReadTx } from "#control-plane/state/types.ts";
import type { Dependency, Service, ServiceSpec } from "#proto/gen/types.ts";
import { objectName } from "#proto/model/object-names.ts";
import { isScaledToZero } from "#proto/model/revision.ts";
import { isRollback, isSkipped } from "#proto/model/service.ts";
import { hasCompleted, isForcedAgain, isKnownMigration, NO_WAITS } from "./migrations.ts";
import { isUpdating, updateStateOf } from "./status.ts";

const PARTICIPLES = { rollback: "rolled back", scale: "scaled to 0", removal: "removed" } as const;
type Cause = keyof typeof PARTICIPLES;
/** Undefined if the change is done, or if there is none. */
type ChangeState = Cause | "pending" | undefined;

export type Waits = Pick<Service, "awaited" | "abandonedMigrations">;

const recordedState = ({ awaited, abandonedMigrations }: Waits, name: string): ChangeState => {
  const causes = abandonedMigrations?.causes ?? {};
  if (Object.hasOwn(causes, name)) return causes[name] as Cause;
  return awaited?.pending.includes(name) ? "pending" : undefined;
};

const stateOfRun = (tx: ReadTx, migration: Service | undefined): ChangeState => {
  if (migration === undefined || migration.pendingDelete) return "removal";
  if (isSkipped(migration)) return "rollback";
  if (isScaledToZero(migration.spec!)) return "scale";
  return hasCompleted(tx, migration) ? undefined : "pending";
};

const stateOfUpdate = (service: Service | undefined): ChangeState => {
  if (service === undefined) return undefined;
  if (isRollback(updateStateOf(service))) return "rollback";
  return isUpdating(service) ? "pending" : undefined;
};

const nextState = (tx: ReadTx, dependent: Service, { service: name, completed, optional }: Dependency): ChangeState => {
  if (optional || (!completed && (isForcedAgain(dependent) || !isKnownMigration(tx, dependent)))) return undefined;
  const service = tx.serviceByName(name);
  const [known, present] = [
    recordedState(dependent, name),
    completed ? stateOfRun(tx, service) : stateOfUpdate(service),
  ];
  if (known === "pending") return present;
  // Running the earlier version again does not make up for a rollback.
  const isRenewed = present === "pending" && !(completed && known === "rollback" && isForcedAgain(service!));
  return isRenewed ? "pending" : known;
};

/** The records of a version that has not passed yet, by the present state of its dependencies. */
export const followChanges = (tx: ReadTx, dependent: Service): Waits => {
  const states = dependent.spec!.dependsOn.map((each) => [each.service, nextState(tx, dependent, each)] as const);
  const causes = states.filter(([, state]) => state !== undefined && state !== "pending");
  return {
    awaited: { pending: states.flatMap(([name, state]) => (state === "pending" ? name : [])) },
    abandonedMigrations:
      causes.length === 0 ? undefined : { causes: Object.fromEntries(causes) as Record<string, Cause> },
  };
};

/** For a spec whose dependencies have yet to let it pass. */
export const newWaits = ({ dependsOn }: ServiceSpec): Waits =>
  dependsOn.length === 0 ? NO_WAITS : { ...NO_WAITS, awaited: { pending: [] } };

/** What an update changes in the records. Small changes of the waiting version, such as a new limit, don't release it. */
export const waitsAfter = (before: Service, after: Service, isDeployment: boolean): Waits => {
  if (before.awaited === undefined) return after.specVersion === before.specVersion ? {} : newWaits(after.spec!);
  const [former, next] = [before.spec!.task!, after.spec!.task!];
  const isRenewed =
    isDeployment || next.forceUpdate !== former.forceUpdate || next.container!.image !== former.container!.image;
  return isRenewed ? newWaits(after.spec!) : {};
};

/** Such as "migrate, which was removed before it completed". Undefined if the dependent does not wait for that reason. */
export const abandonedText = (dependent: Service, { service: name, completed }: Dependency): string | undefined => {
  const state = recordedState(dependent, name);
  if (state === undefined || state === "pending") return undefined;
  return completed
    ? `${name}, which was ${PARTICIPLES[state]} before it completed`
    : `${name}, whose update was rolled back`;
};

export const skippedWarnings = (before: Service, after: Service): string[] =>
  after.spec!.dependsOn.flatMap((dependency) => {
    const text = abandonedText(after, dependency) === undefined ? abandonedText(before, dependency) : undefined;
    return text === undefined ? [] : `${objectName(after)} no longer waits for ${text}`;
  });
