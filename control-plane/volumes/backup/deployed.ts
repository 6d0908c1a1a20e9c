import { sha256 } from "#base/node/sha256.ts";
import { sameData } from "#base/same-data.ts";
import type { ReadTx, StateEvent } from "#control-plane/state/types.ts";
import { ServiceSpec } from "#proto/gen/types.ts";

/** A recovery must not bring a service back as stopped. The exact number of replicas matters less. */
const unscaled = (spec: ServiceSpec): ServiceSpec => ({ ...spec, replicas: Math.min(spec.replicas, 1) });

const specDigest = (spec: ServiceSpec): string => sha256(ServiceSpec.encode(unscaled(spec)).finish()).toString("hex");

/** Changes with each release, update, secret and config, but not with scaling above 0 or the runs of jobs. */
export const deployedDigest = (tx: Pick<ReadTx, "all" | "cluster">): string => {
  const parts = [
    // Viewers see the digest, and must not be able to test guesses of variables.
    tx.cluster()!.joinTokenManager,
    // Its password seals the state.
    tx.cluster()!.spec?.backup?.secret ?? "",
    ...[...tx.all("service")].flatMap(({ id, spec, pendingDelete }) =>
      pendingDelete ? [] : `${id}/${specDigest(spec!)}`,
    ),
    ...[...tx.all("file")].flatMap(({ id, retired }) => (retired ? [] : id)),
    ...[...tx.all("revision")].map(({ id }) => id),
  ];
  return sha256(Buffer.from(parts.sort().join())).toString("hex", 0, 8);
};

/** Whether the event may change `deployedDigest`. */
export const changesDeployed = ({ table, action, object, previous }: StateEvent): boolean => {
  if (table === "cluster")
    return (
      object.joinTokenManager !== previous?.joinTokenManager ||
      object.spec?.backup?.secret !== previous.spec?.backup?.secret
    );
  if (table !== "service" && table !== "file" && table !== "revision") return false;
  if (action === "remove" || previous === undefined) return true;
  if (table !== "service") return table === "file" && !sameData(object.retired, previous.retired);
  if (object.pendingDelete !== previous.pendingDelete) return true;
  return !sameData(unscaled(object.spec!), unscaled(previous.spec!));
};
