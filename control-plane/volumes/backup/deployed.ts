import { sha256 } from "#base/node/sha256.ts";
import type { ReadTx } from "#control-plane/state/types.ts";

/** Changes with each release, update, secret and config, but not with scaling. It reveals no content. */
export const deployedDigest = (tx: Pick<ReadTx, "all">): string => {
  const parts = [
    ...[...tx.all("service")].flatMap(({ id, specVersion, pendingDelete }) =>
      pendingDelete ? [] : `${id}/${specVersion}`,
    ),
    ...[...tx.all("file")].flatMap(({ id, retired }) => (retired ? [] : id)),
    ...[...tx.all("revision")].map(({ id }) => id),
  ];
  return sha256(Buffer.from(parts.sort().join())).toString("hex", 0, 8);
};
