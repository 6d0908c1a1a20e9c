// One deployment may give a database and its clients a new password. A client that alone returns to the former one then fails. Pure.

import { repositoryOf } from "#control-plane/operations/volumes/removed-services.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { Service, ServiceSpec } from "#proto/gen/types.ts";
import { writtenByService } from "#proto/model/data.ts";
import { objectName, stackOf } from "#proto/model/object-names.ts";
import { isJob, isRollback } from "#proto/model/service.ts";
import { updateStateOf } from "./status.ts";

/** Docker's client updates the services of a stack one by one, within this time. */
const SAME_DEPLOYMENT_MS = 60_000;

/** Whether `other` may be a database of the service. One with the same image is more likely a worker. */
export const mayNeed = (service: Service, other: Service): boolean => {
  if (isJob(other.spec) || repositoryOf(other) === repositoryOf(service)) return false;
  const isDeclared = service.spec!.dependsOn.some((each) => each.service === objectName(other));
  return isDeclared || (stackOf(other) === stackOf(service) && writtenByService(other).length > 0);
};

const textsOf = (spec: ServiceSpec): Set<string> => {
  const { env, command, args } = spec.task!.container!;
  return new Set([
    ...Object.entries(env).map((pair) => pair.join("\0")),
    ...[...command, ...args].map((arg) => `\0${arg}`),
  ]);
};

/** The words that an update has added to the values of variables and arguments, or removed from them. A URL has a password as one. */
const changedWords = ({ spec, previousSpec }: Service): Set<string> => {
  const wordsOf = (own: Set<string>, other: Set<string>): Set<string> =>
    new Set([...own.difference(other)].flatMap((text) => text.split("\0")[1]!.match(/[\p{L}\p{N}]+/gu) ?? []));
  const [before, after] = [textsOf(previousSpec!), textsOf(spec!)];
  return wordsOf(before, after).symmetricDifference(wordsOf(after, before));
};

/** The other services that must be rolled back with this one: a database whose last update had the same change, and its other clients. */
export const partnersOf = (tx: ReadTx, service: Service): Service[] => {
  const own = changedWords(service);
  const isPartner = (other: Service): boolean =>
    other.id !== service.id &&
    !other.pendingDelete &&
    !isJob(other.spec) &&
    other.previousSpec !== undefined &&
    !isRollback(updateStateOf(other)) &&
    Math.abs((other.updateStatus?.startedAt ?? 0) - service.updateStatus!.startedAt) <= SAME_DEPLOYMENT_MS &&
    !own.isDisjointFrom(changedWords(other));
  const partners =
    stackOf(service) === "" || own.size === 0 ? [] : tx.servicesOfStack(stackOf(service)).filter(isPartner);
  return partners.some((other) => mayNeed(service, other)) ? partners : [];
};
