import { randomBytes } from "node:crypto";
import { VERSION } from "#base/version.ts";
import type { State } from "#control-plane/state/types.ts";
import { SALT_BYTES } from "#control-plane/store/log/raft/keys.ts";
import { type BackupLock, encodeBackup, passwordLock } from "./format.ts";

/** The backup does not contain changes that are committed after this call. */
const capture = (state: State, raftIds: readonly number[], now: number): ((lock?: BackupLock) => Iterable<Buffer>) => {
  const clusterId = state.cluster()!.id;
  const header = { clusterId, createdAt: now, index: state.index, version: VERSION, raftIds: [...raftIds] };
  const chunks = state.snapshot();
  return (lock) => encodeBackup(header, chunks, lock);
};

/**
 * The backup of a state as it is now.
 * @param unlockKey seals it, unless it is empty
 */
export const encodeState = (
  state: State,
  raftIds: readonly number[],
  now: number,
  unlockKey: string,
): Iterable<Buffer> =>
  capture(state, raftIds, now)(unlockKey === "" ? undefined : { unlockKey, salt: randomBytes(SALT_BYTES) });

/** Like `encodeState`, but sealed with a password. */
export const encodeStateWithPassword = async (
  state: State,
  raftIds: readonly number[],
  now: number,
  password: string,
): Promise<Iterable<Buffer>> => {
  // A later state may contain the next password, which this one must not reveal.
  const encode = capture(state, raftIds, now);
  return encode(await passwordLock(password, randomBytes(SALT_BYTES)));
};
