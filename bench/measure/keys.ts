// Members of a benchmark encrypt their files like managers do, but with a public test key.
import { systemRandom } from "#base/node/system.ts";
import type { DataKeys } from "#control-plane/store/log/raft/keys.ts";
import { testKeys } from "#control-plane/store/log/raft/testing/keys.ts";

/** Each start of a member needs new salts, so they begin at a random number. */
export const benchKeys = (): DataKeys => testKeys(systemRandom.int(2 ** 48));
