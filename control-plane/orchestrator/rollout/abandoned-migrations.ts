// A migration that is rolled back, scaled to 0 or removed looks as if it had nothing left to do. The updates that have waited
// for it record that it has not completed, because their new versions may need its work.

import type { Tx } from "#control-plane/state/types.ts";
import type { Service, ServiceSpec } from "#proto/gen/types.ts";
import { objectName, stackOf } from "#proto/model/object-names.ts";
import { isScaledToZero } from "#proto/model/revision.ts";
import { hasCompleted } from "./completed-before.ts";
import { undoesOnlySecrets } from "./stable-revision.ts";

const PARTICIPLES = { rollback: "rolled back", scale: "scaled to 0", removal: "removed" } as const;
type Cause = keyof typeof PARTICIPLES;

const causeOf = ({ abandonedMigrations }: Service, name: string): Cause | undefined => {
  const causes = abandonedMigrations?.causes ?? {};
  return Object.hasOwn(causes, name) ? (causes[name] as Cause) : undefined;
};

/** Such as "migrate, which was removed before it completed". Undefined if the dependent does not wait for that reason. */
export const abandonedText = (dependent: Service, name: string): string | undefined => {
  const cause = causeOf(dependent, name);
  return cause && `${name}, which was ${PARTICIPLES[cause]} before it completed`;
};

/** A new service has no former version to keep. */
export const updateAwaits = ({ spec, specVersion, waitsFor, awaitsMigration }: Service, name: string): boolean =>
  specVersion > 1 &&
  waitsFor !== "" &&
  awaitsMigration === true &&
  spec!.dependsOn.some(({ service, completed, optional }) => service === name && completed && !optional);

/** @param migration as it was before the change */
export const abandonMigration = (tx: Tx, migration: Service, cause: Cause): void => {
  if (cause === "rollback" && undoesOnlySecrets(tx, migration)) return;
  const name = objectName(migration);
  const waiting = tx.servicesOfStack(stackOf(migration)).filter((other) => updateAwaits(other, name));
  if (waiting.length === 0 || hasCompleted(tx, migration)) return;
  for (const dependent of waiting) {
    const isHeld = causeOf(dependent, name) !== undefined;
    // The dependent was released without this migration.
    if (!isHeld && isScaledToZero(migration.spec!)) continue;
    // Scaling up again must not undo a rollback.
    if (isHeld && cause === "scale") continue;
    const causes = { ...dependent.abandonedMigrations?.causes, [name]: cause };
    tx.put("service", { ...dependent, abandonedMigrations: { causes } });
  }
};

/** Lets the dependents wait for the migration's present version. With `only`, those that were held for another cause stay so. */
export const resumeMigration = (tx: Tx, migration: Service, only?: Cause): void => {
  const name = objectName(migration);
  for (const dependent of tx.servicesOfStack(stackOf(migration))) {
    const cause = causeOf(dependent, name);
    if (cause === undefined || cause !== (only ?? cause)) continue;
    const others = Object.entries(dependent.abandonedMigrations!.causes).filter(([other]) => other !== name);
    const abandonedMigrations = others.length === 0 ? undefined : { causes: Object.fromEntries(others) };
    tx.put("service", { ...dependent, abandonedMigrations });
  }
};

/** Other changes of the waiting version, such as a new limit, don't release it. */
export const endsHold = ({ spec }: Service, next: ServiceSpec): boolean =>
  next.task!.forceUpdate !== spec!.task!.forceUpdate || next.task!.container!.image !== spec!.task!.container!.image;

export const skippedWarnings = (before: Service, after: Service): string[] =>
  after.spec!.dependsOn.flatMap(({ service }) => {
    const text = causeOf(after, service) === undefined ? abandonedText(before, service) : undefined;
    return text === undefined ? [] : `${objectName(after)} no longer waits for ${text}`;
  });
