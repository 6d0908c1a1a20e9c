import { randomBytes } from "node:crypto";
import { VERSION } from "#base/version.ts";
import type { State } from "#control-plane/state/types.ts";
import { SALT_BYTES } from "#control-plane/store/log/raft/keys.ts";
import { encodeBackup } from "./format.ts";

/**
 * The backup of a state as it is now. It does not contain changes that are committed while it is being read.
 * @param unlockKey seals it, unless it is empty
 */
export const encodeState = (
  state: State,
  raftIds: readonly number[],
  now: number,
  unlockKey: string,
): Iterable<Buffer> => {
  const clusterId = state.cluster()!.id;
  const header = { clusterId, createdAt: now, index: state.index, version: VERSION, raftIds: [...raftIds] };
  return encodeBackup(
    header,
    state.snapshot(),
    unlockKey === "" ? undefined : { unlockKey, salt: randomBytes(SALT_BYTES) },
  );
};
