// A manager's lease in etcd. The key that says it is alive hangs on it, and so does the leader's key.
import { TswarmError } from "#base/errors.ts";
import type { Sleep } from "#base/sleep.ts";
import { type Compare, LeaseDefinition } from "#proto/gen/etcd.ts";
import type { EtcdClient } from "./client.ts";
import { ignoring } from "./errors.ts";

/** Leaves time for an unanswered renewal at one member of etcd, and for another at the next. */
const TTL_SECONDS = 3;
const RENEW_MS = 500;
const QUICKLY = { deadlineMs: 1_000 };

export type Holder = { readonly raftId: number; readonly lease: string };

export const revokeLease = (client: EtcdClient, id: string): Promise<unknown> =>
  client.call(LeaseDefinition, "leaseRevoke", { id }, QUICKLY).catch(ignoring("no such lease"));

/** etcd grants at least 1.5 of its election timeouts, so `leaseMs` can be longer than requested. */
export const acquireLease = async (
  client: EtcdClient,
  raftId: number,
): Promise<{ readonly lease: string; readonly leaseMs: number }> => {
  const { id, ttl } = await client.call(LeaseDefinition, "leaseGrant", { ttl: TTL_SECONDS });
  await client.txn({
    compare: [],
    success: [{ put: { key: client.layout.alive(raftId), value: Buffer.alloc(0), lease: id } }],
  });
  return { lease: id, leaseMs: ttl * 1_000 };
};

/** Resolves when `signal` is aborted. Rejects when the lease is lost, or can't be renewed for longer than it lasts. */
export const keepLease = async (client: EtcdClient, id: string, sleep: Sleep, signal: AbortSignal): Promise<void> => {
  while (!signal.aborted) {
    // The pause begins with the request: on a busy manager, each further step can take a long turn of the event loop.
    const pause = sleep(RENEW_MS, signal);
    const { ttl } = await client.call(LeaseDefinition, "leaseKeepAlive", { id }, QUICKLY);
    if (ttl <= 0) throw new TswarmError("not_leader", "this manager's lease in etcd has expired");
    await pause;
  }
};

/** Begins a term of this manager, if the condition holds. */
export const appoint = async (client: EtcdClient, { raftId, lease }: Holder, condition: Compare): Promise<void> => {
  const put = { key: client.layout.leader, value: Buffer.from(String(raftId)), lease };
  await client.txn({ compare: [condition], success: [{ put }] });
};
