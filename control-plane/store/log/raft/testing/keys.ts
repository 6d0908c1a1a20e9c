// Data keys for tests and simulations. They are kept in memory and derived from a seed.
import { createHash } from "node:crypto";
import type { DataKeys } from "#control-plane/store/log/raft/keys.ts";

const bytes = (text: string): Uint8Array => createHash("sha256").update(text).digest();

/** Use a different seed each time a member is opened: salts must not repeat. */
export const testKeys = (seed = 1, id = 1): DataKeys => {
  let salts = 0;
  const key = (of: number) => bytes(`key ${of}`);
  const current = { id, key: key(id) };
  return {
    current: () => current,
    get: key,
    salt: () => bytes(`salt ${seed} ${++salts}`),
    retain: () => {},
  };
};
