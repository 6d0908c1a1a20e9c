// The tip is the end of a cluster's history. Every write replaces it, on condition that it is unchanged. So a write that is
// repeated or delayed takes effect once at most, and its writer can look up whether it did.
import { randomUUID } from "node:crypto";
import { TswarmError } from "#base/errors.ts";
import { type Compare, KVDefinition, type Operation } from "#proto/gen/etcd.ts";
import { unknownOutcome } from "#proto/rpc/lost-connection.ts";
import type { EtcdClient } from "./client.ts";
import { failureOf, inconsistent } from "./errors.ts";
import { hasValue, isAbsent } from "./layout.ts";
import { type Manifest, sealManifest } from "./manifest.ts";

export type Tip = {
  /** Of the last entry. */
  readonly index: number;
  readonly link: string;
  /** The `writeId` of the write that has stored the manifest. */
  readonly manifestId: string;
  readonly writeId: string;
};

const NO_TIP: Tip = { index: 0, link: "", manifestId: "", writeId: "" };

const encodeTip = (tip: Tip): Buffer => Buffer.from(JSON.stringify(tip));

export const decodeTip = (value: Buffer): Tip => {
  try {
    return JSON.parse(value.toString());
  } catch (cause) {
    throw inconsistent("the tip can't be read", cause);
  }
};

export type Write = {
  readonly operations?: readonly Operation[];
  readonly manifest?: Manifest;
  /** The new last entry. */
  readonly last?: Pick<Tip, "index" | "link">;
};

/**
 * Returns the new tip. Rejects with `not_leader` if the guard does not hold or the tip has changed, with `unknown_outcome`, or with
 * the EtcdError of a write that had no effect.
 */
export const advanceTip = async (
  client: EtcdClient,
  before: Tip | undefined,
  guard: Compare,
  write: Write,
): Promise<Tip> => {
  const { layout } = client;
  const { operations = [], manifest, last } = write;
  const writeId = randomUUID();
  const after = { ...NO_TIP, ...before, ...last, writeId, ...(manifest && { manifestId: writeId }) };
  const value = encodeTip(after);
  const success = [...operations, { put: { key: layout.tip, value } }];
  if (manifest) success.push({ put: { key: layout.manifest, value: sealManifest(manifest) } });
  const compare = [guard, before ? hasValue(layout.tip, encodeTip(before)) : isAbsent(layout.tip)];

  let isInDoubt = false;
  let refusal = new TswarmError("not_leader", "another manager has taken over, or the lease in etcd has expired");
  try {
    const { succeeded } = await client.retry((connection) =>
      connection.call(KVDefinition, "txn", { compare, success }).catch((error) => {
        isInDoubt ||= failureOf(error) === "unanswered";
        throw error;
      }),
    );
    if (succeeded) return after;
  } catch (error) {
    refusal = TswarmError.from(error);
    if (failureOf(error) !== "full") throw isInDoubt ? unknownOutcome(refusal) : refusal;
  }
  if (!isInDoubt && refusal.code === "not_leader") throw refusal;

  const found = await client.get(layout.tip).catch(() => Promise.reject(unknownOutcome(refusal)));
  const foundId = found && decodeTip(found).writeId;
  if (foundId === writeId) return after;
  throw !isInDoubt && foundId === before?.writeId ? refusal : unknownOutcome(refusal);
};
