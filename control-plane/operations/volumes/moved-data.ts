// Refuses a change after which a replica has its volume at another path, or the files of a server in its place. Only the user
// knows whether the program will find its data then.

import { fieldError } from "#base/errors.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { DataPlace, Service } from "#proto/gen/types.ts";
import { isInside } from "#proto/model/data.ts";
import { copiesOf, type Former, fieldOf, isInView, placesOf, sharedPlacesOf, successorOf } from "./data-places.ts";

/** A label of a service: the mounts, separated by commas, whose files its program no longer needs at their targets. */
const FORMER_MOUNTS_LABEL = "tswarm.former-mounts";

const textOf = ({ source, target, hostPath, device, subpath }: DataPlace): string =>
  `${hostPath || device || source}${subpath && `/${subpath}`}:${target}`;

/** Throws `conflict`. */
export const refuseMoved = (tx: ReadTx, former: Former, service: Service): void => {
  if (former.places.length === 0) return;
  const [local, shared] = [placesOf(service), sharedPlacesOf(service)];
  const confirmed = `,${service.spec!.annotations!.labels[FORMER_MOUNTS_LABEL] ?? ""},`;
  for (const place of former.places) {
    // A task on another node would not notice that a server lacks the files of the volume whose name it takes.
    const next = [...local, ...shared.filter(({ device }) => device === "" || device === place.device)];
    if (isInView(place, next) || confirmed.includes(`,${textOf(place)},`)) continue;
    const successor =
      successorOf(place, former, [...local, ...shared]) ?? shared.find(({ target }) => isInside(place.target, target));
    const [left] = copiesOf(tx, former, place);
    if (successor === undefined || left === undefined) continue;
    throw fieldError(
      "conflict",
      fieldOf(service.spec!, successor),
      `${former.name} has its data in ${textOf(place)}, and with ${textOf(successor)} it would no longer find those files in ${place.target}`,
      `Keep the former mount. If the program will find its files in the new one, give the service the deploy label ${FORMER_MOUNTS_LABEL}=${textOf(place)}`,
    );
  }
};
