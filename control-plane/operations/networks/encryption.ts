// Changes of the keys for encrypted overlays. The state only has the numbers of the epochs, and the public keys of the
// nodes. A change of keys takes three steps, so that each packet arrives at a node that accepts its key:
//
// 1. `beginRekey` announces the next epoch. The nodes create keys for it, and accept packets with them.
// 2. `activateKeys`: the nodes send with the new keys, and still accept the former ones.
// 3. `retireKeys`: the nodes delete the former keys.
//
// Before steps 2 and 3 all nodes must have applied the step before (controllers/rekey.ts).

import { fieldError } from "#base/errors.ts";
import { existingCluster, store } from "#control-plane/operations/references.ts";
import type { ReadTx, Tx, WriteContext } from "#control-plane/state/types.ts";
import { overlayOptions } from "#net/model/driver-options.ts";
import type { Cluster, Encryption, Node } from "#proto/gen/types.ts";
import { isGone, isLost } from "#proto/model/node.ts";
import { nodeName } from "#proto/model/object-names.ts";

/** After this time the keys are changed, if there is an encrypted network. */
const KEY_LIFE_MS = 12 * 3_600_000;

/** The epochs of a cluster. The first epoch is 1. */
export const encryptionOf = ({ encryption, meta }: Cluster): Encryption =>
  encryption ?? { active: 1, next: 0, former: 0, since: meta?.createdAt ?? 0 };

export const hasKey = (node: Node, epoch: number): boolean =>
  node.description?.encryptionKeys.some((key) => key.epoch === epoch) === true;

/** Nodes that can encrypt and have not published a key for the next epoch yet. Nodes that are gone are ignored. */
const nodesWithoutNextKey = (tx: ReadTx, { active, next }: Encryption): Node[] =>
  [...tx.all("node")].filter((node) => !isGone(node) && hasKey(node, active) && !hasKey(node, next));

/**
 * Nodes can request new keys only after this time. A compromised one could otherwise keep all others busy with changes.
 */
const REQUEST_PAUSE_MS = 60_000;

/** `Encryption.since` if the keys should be changed as soon as possible. */
const DUE = 0;

const isInUse = (tx: ReadTx): boolean =>
  [...tx.all("network")].some(({ spec }) => overlayOptions(spec?.options ?? {}).cipher !== undefined);

export type RekeyStep = "begin" | "activate" | "retire";

/**
 * The next step and the earliest time for it (ms). undefined: there is nothing to do until the state changes.
 */
export const nextRekeyStep = (tx: ReadTx): { readonly step: RekeyStep; readonly at: number } | undefined => {
  const cluster = tx.cluster();
  if (cluster === undefined) return undefined;
  const encryption = encryptionOf(cluster);
  const { active, next, former, since } = encryption;
  if (former !== 0) return { step: "retire", at: 0 };
  if (next !== 0) return nodesWithoutNextKey(tx, encryption).length === 0 ? { step: "activate", at: 0 } : undefined;
  const isWorn = (node: Node): boolean =>
    node.description?.encryptionKeys.some((key) => key.epoch === active && key.worn) === true;
  const isRequested = [...tx.all("node")].some((node) => !isLost(node) && isWorn(node));
  if (!isRequested && !isInUse(tx)) return undefined;
  const lifeMs = isRequested ? REQUEST_PAUSE_MS : KEY_LIFE_MS;
  return { step: "begin", at: since === DUE ? 0 : since + lifeMs };
};

/**
 * Makes a change of the keys due after a node was removed, so that the others delete the keys that they have with it. During
 * a change, another one follows.
 */
export const rekeyAfterRemoval = (tx: Tx, node: Node): void => {
  const cluster = tx.cluster();
  if (cluster === undefined || !isInUse(tx) || !hasKey(node, encryptionOf(cluster).active)) return;
  tx.put("cluster", { ...cluster, encryption: { ...encryptionOf(cluster), since: DUE } });
};

/** Begins a change of all keys. Throws `conflict` while another one is in progress. */
export const beginRekey = (tx: Tx, ctx: WriteContext): Cluster => {
  const cluster = existingCluster(tx);
  const encryption = encryptionOf(cluster);
  if (encryption.next !== 0 || encryption.former !== 0) {
    const missing = encryption.next === 0 ? [] : nodesWithoutNextKey(tx, encryption);
    const names = missing.slice(0, 3).map((node) => nodeName(node));
    throw fieldError(
      "conflict",
      "encryption",
      `a change of keys is already in progress${names.length === 0 ? "" : ` and waits for ${names.join(", ")}`}`,
      "Try again when it has ended",
    );
  }
  return write(tx, ctx, cluster, { ...encryption, next: encryption.active + 1, since: ctx.now });
};

/** Takes a step if it is still the next one. The state may have changed since it was chosen. */
export const takeRekeyStep = (tx: Tx, ctx: WriteContext, step: RekeyStep): void => {
  if (nextRekeyStep(tx)?.step !== step) return;
  const cluster = existingCluster(tx);
  const encryption = encryptionOf(cluster);
  if (step === "begin") beginRekey(tx, ctx);
  else if (step === "retire") write(tx, ctx, cluster, { ...encryption, former: 0 });
  else write(tx, ctx, cluster, { ...encryption, active: encryption.next, next: 0, former: encryption.active });
};

const write = (tx: Tx, ctx: WriteContext, cluster: Cluster, encryption: Encryption): Cluster => {
  // If a node was removed during this change, the next one remains due.
  const since = encryption.since === DUE ? DUE : ctx.now;
  return store(tx, "cluster", { ...cluster, encryption: { ...encryption, since } });
};
