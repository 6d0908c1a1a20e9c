// Refuses the changes that remove a whole restriction without permission, and warns of other openings.
import { createHash } from "node:crypto";
import { liftedBy, type Opening, openingWarnings } from "#control-plane/orchestrator/rollout/openings.ts";
import type { Tx } from "#control-plane/state/types.ts";
import type { Service } from "#proto/gen/types.ts";
import { objectName } from "#proto/model/object-names.ts";
import { type Change, openingRefusal, REMOVE_OTHER_FIRST } from "#proto/model/opening.ts";
import type { RpcContext } from "#proto/rpc/server.ts";
import { limitsOf } from "./limits.ts";

/** The warnings for the caller. They name the policies of others only if it may see them. */
export const warningsFor = (call: RpcContext, change: Change, openings: readonly Opening[]): string[] => {
  const sees = (stack: string): boolean => call.peer?.role !== "worker" && (limitsOf(call)?.hasStack(stack) ?? true);
  const shown = openings.map((one) => (one.inFull && sees(one.inFull.stack) ? { ...one, what: one.inFull.what } : one));
  return openingWarnings(change, shown);
};

/** Takes the place of --allow-opening for Docker's clients. */
const ALLOW_LABEL = "tswarm.allow-opening";
const LABEL_DIGITS = 8;

export type Permission = {
  readonly allowOpening?: boolean | undefined;
  /** Default: add the flag. */
  readonly remedy?: string;
};

/** Throws `conflict` if there are `lifted` restrictions and no permission. Call it in the transaction, after its writes. */
export const refuseLifted = (
  tx: Tx,
  call: RpcContext,
  change: Change,
  lifted: readonly string[],
  { allowOpening, remedy }: Permission,
): void => {
  if (allowOpening || lifted.length === 0) return;
  // A caller who may not make the change must not learn of the restrictions.
  limitsOf(call)?.admit(tx);
  throw openingRefusal(change, lifted, remedy);
};

/** Refuses like `refuseLifted`, and returns the warnings. */
export const checkOpenings = (
  tx: Tx,
  call: RpcContext,
  change: Change,
  openings: readonly Opening[],
  permission: Permission,
): string[] => {
  refuseLifted(tx, call, change, liftedBy(openings), permission);
  return warningsFor(call, change, openings);
};

const labelOf = (service: Service | undefined): string | undefined => service?.spec?.annotations?.labels[ALLOW_LABEL];

const labelFor = (facts: readonly unknown[], openings: readonly Opening[]): string => {
  const text = JSON.stringify([...facts, liftedBy(openings).toSorted()]);
  return createHash("sha256").update(text).digest("hex").slice(0, LABEL_DIGITS);
};

/**
 * A label stays in the service and in its file, so its value must allow only one change. It is a digest of the restrictions,
 * and of the value before it.
 * @param before undefined for a new service
 */
export const permissionByLabel = (
  before: Service | undefined,
  after: Service,
  openings: readonly Opening[],
): Permission => {
  const value = labelFor([before?.id, labelOf(before)], openings);
  const flag = before ? "--label-add" : "--label";
  const remedy = `If you mean that, repeat this change with the label ${ALLOW_LABEL}=${value} for ${objectName(after)}: in deploy.labels of its stack file, or with ${flag} in the same command`;
  return { allowOpening: labelOf(after) === value, remedy };
};

/** A removal carries no label, so an update sets it before, on any of the services that go together. */
export const dockerRemovalPermission = (services: readonly Service[], openings: readonly Opening[]): Permission => {
  const wantedBy = ({ id }: Service): string => labelFor(["removal", id], openings);
  const first = services[0]!;
  const command = `docker service update -d --label-add ${ALLOW_LABEL}=${wantedBy(first)} ${objectName(first)}`;
  return {
    allowOpening: services.some((service) => labelOf(service) === wantedBy(service)),
    remedy: `${REMOVE_OTHER_FIRST}. If you mean that, run \`${command}\`, and repeat the removal`,
  };
};

/** Docker's rollbacks take no label. */
export const dockerRollbackPermission = (service: Service): Permission => ({
  remedy: `If you mean that, send the former settings as an update, or run \`tsctl service rollback --allow-opening ${objectName(service)}\``,
});
