import { sha256 } from "#base/node/sha256.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { ServiceSpec } from "#proto/gen/types.ts";

const specDigest = (spec: ServiceSpec): string =>
  sha256(ServiceSpec.encode({ ...spec, replicas: 0 }).finish()).toString("hex");

/** Changes with each release, update, secret and config, but not with scaling or the runs of jobs. */
export const deployedDigest = (tx: Pick<ReadTx, "all" | "cluster">): string => {
  const parts = [
    // Viewers see the digest, and must not be able to test guesses of variables.
    tx.cluster()!.joinTokenManager,
    ...[...tx.all("service")].flatMap(({ id, spec, pendingDelete }) =>
      pendingDelete ? [] : `${id}/${specDigest(spec!)}`,
    ),
    ...[...tx.all("file")].flatMap(({ id, retired }) => (retired ? [] : id)),
    ...[...tx.all("revision")].map(({ id }) => id),
  ];
  return sha256(Buffer.from(parts.sort().join())).toString("hex", 0, 8);
};
