// The reasons of the events `open`. They keep a warning that has reached nobody, or for which an answer has no place.
import { sameData } from "#base/same-data.ts";
import { taskOpenings } from "#control-plane/operations/openings/containers.ts";
import { matchOpenings } from "#control-plane/operations/openings/matches.ts";
import {
  networkOpenings,
  type Opening,
  openingTexts,
  protectionOf,
  serviceOpenings,
} from "#control-plane/orchestrator/rollout/openings.ts";
import type { Task } from "#proto/gen/types.ts";
import { isStandalone } from "#proto/model/task.ts";
import type { Change } from "./command.ts";

const reasonOf = (openings: readonly Opening[], isRollback = false): string | undefined =>
  openingTexts(isRollback ? "rollback" : "command", openings).join("; ") || undefined;

export const serviceOpened = (
  { before, after, command }: Change<"service">,
  isRollback: boolean,
): string | undefined => {
  if (after?.spec === undefined || after.pendingDelete || sameData(before?.spec, after.spec)) return undefined;
  const { state, former } = command;
  const old = before?.spec && protectionOf(state, before.spec, (id) => former("network", id));
  const next = protectionOf(state, after.spec);
  const matches = matchOpenings(state, old?.workload, next.workload, ({ id }) => former("service", id));
  return reasonOf([...(old ? serviceOpenings(old, next) : []), ...matches], isRollback);
};

const changeableOf = ({ name, spec }: Task): unknown => [name, spec?.networks, spec?.policy];

export const containerOpened = ({ before, after, command }: Change<"task">): string | undefined => {
  if (!before || !after || !isStandalone(after) || sameData(changeableOf(before), changeableOf(after)))
    return undefined;
  return reasonOf(taskOpenings(command.state, before, after));
};

export const networkOpened = ({ before, after }: Change<"network">): string | undefined =>
  before && after && reasonOf(networkOpenings(before, after));
