// The id and the key of a node that is joining a cluster. They are stored until the node is a member. So a retry after
// a lost answer or an interrupted join does not register a second node.
import { readFileSync, rmSync } from "node:fs";
import { attempt } from "#base/attempt.ts";
import { newId } from "#base/ids.ts";
import { writeFileDurably } from "#base/node/files.ts";
import { createKeyAndRequest } from "#base/node/x509-thread.ts";
import type { Random } from "#base/random.ts";

export type JoinAttempt = {
  readonly nodeId: string;
  readonly keyPem: string;
  readonly csrPem: string;
};

type StoredAttempt = JoinAttempt & { readonly caDigest: string };

/** Returns undefined if there is no attempt, or if the file is damaged. */
const load = (path: string): Partial<StoredAttempt> | undefined =>
  attempt(() => JSON.parse(readFileSync(path, "utf8")));

/**
 * Returns the attempt that is stored in `path` for the cluster with this CA. Otherwise creates and stores a new one.
 */
export const loadOrCreateJoinAttempt = async (path: string, caDigest: string, random: Random): Promise<JoinAttempt> => {
  const { nodeId, keyPem, csrPem, caDigest: known } = load(path) ?? {};
  if (known === caDigest && nodeId && keyPem && csrPem) return { nodeId, keyPem, csrPem };
  const created = { nodeId: newId(random), ...(await createKeyAndRequest()) };
  writeFileDurably(path, JSON.stringify({ ...created, caDigest } satisfies StoredAttempt));
  return created;
};

export const deleteJoinAttempt = (path: string): void => rmSync(path, { force: true });
