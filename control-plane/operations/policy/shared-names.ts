// A service and a standalone container may have the same name, as in Docker. A rule with that name then matches both.
import { fieldError } from "#base/errors.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { Workload } from "#proto/gen/policy.ts";
import type { Task } from "#proto/gen/types.ts";
import { peerOf } from "#specs/policy/peer.ts";
import { DIRECTION_NAMES, DIRECTIONS } from "#specs/policy/rule-text.ts";
import { isPeer } from "#specs/policy/verdict.ts";
import { type NetworkOf, workloadOfContainer, workloadOfService } from "#specs/policy/workload.ts";

const networksIn =
  (tx: ReadTx): NetworkOf =>
  (id) =>
    tx.get("network", id);

const allWorkloads = (tx: ReadTx): Workload[] => [
  ...[...tx.all("service")].filter((one) => !one.pendingDelete).map((one) => workloadOfService(one, networksIn(tx))),
  ...tx.tasksOfService("").map((task) => workloadOfContainer(task, networksIn(tx))),
];

/** The lists with a rule that matches both the container and the service of its name. Only such a pair causes a search. */
const listsNamingBoth = (tx: ReadTx, task: Task, owners = (): Workload[] => allWorkloads(tx)): string[] => {
  const service = tx.serviceByName(task.name);
  if (service === undefined || service.pendingDelete) return [];
  const both = [workloadOfService(service, networksIn(tx)), workloadOfContainer(task, networksIn(tx))];
  return owners().flatMap((owner) =>
    DIRECTIONS.filter((direction) =>
      owner.policy?.[direction]?.rules
        .map(({ peer }) => peerOf(peer))
        .some(
          (peer) =>
            peer.kind === "name" && both.every((workload) => isPeer(owner, peer, { kind: "workload", workload })),
        ),
    ).map((direction) => `${DIRECTION_NAMES[direction].key} of ${owner.name}`),
  );
};

/**
 * Throws `name_conflict` if the name of a container would give it the rights of a service. A warning would not do: `docker
 * rename` shows none, and workers may create containers. For their sake the error does not name the policy.
 */
export const refuseNameOfPeer = (tx: ReadTx, task: Task): void => {
  if (listsNamingBoth(tx, task).length === 0) return;
  throw fieldError(
    "name_conflict",
    "name",
    `a network policy names the service ${task.name}, so a container with this name would get its rights`,
    "Choose another name",
  );
};

/**
 * Warns if a service or a rule comes after the container. These are not refused: the service may be meant to replace the
 * container, and a worker's container must not block a deployment.
 */
export const sharedNameWarnings = (tx: ReadTx, owner: Workload): string[] => {
  const warningsOf = (name: string, owners?: () => Workload[]): string[] =>
    tx
      .containersByName(name)
      .flatMap((task) => listsNamingBoth(tx, task, owners))
      .map((list) => `${list} matches both the service and the container ${name}. Rename or remove the container`);
  const peers = DIRECTIONS.flatMap((direction) => owner.policy?.[direction]?.rules ?? []).map(({ peer }) => peer);
  return [...warningsOf(owner.name), ...peers.flatMap((peer) => warningsOf(peer, () => [owner]))];
};
