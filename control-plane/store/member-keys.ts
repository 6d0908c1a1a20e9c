// Opens the file with the data keys of this manager's log. It is locked with the cluster's unlock key or the node's
// private key. The private key may be a former one if the certificate was renewed since.

import { mkdirSync } from "node:fs";
import { TswarmError } from "#base/errors.ts";
import type { NodeIdentity } from "#base/node/identity-files.ts";
import { hasMemberFile } from "#control-plane/store/log/etcd/member-file.ts";
import {
  createKeyFile,
  hasKeyFile,
  type KeyFile,
  nodeWrappingKey,
  openKeyFile,
  unlockWrappingKey,
} from "#control-plane/store/log/raft/key-file.ts";
import { readRaftIdentity } from "#control-plane/store/log/raft/member-files.ts";
import { nodeDisk } from "#control-plane/store/log/raft/node-disk.ts";
import { REJOIN } from "#control-plane/store/log/raft/rejoin.ts";

/**
 * Opens the key file, or creates one for a new member. Throws `internal` if the file is missing but the log is
 * encrypted.
 * @param dir the member's folder, which is created if necessary
 * @param unlockKey empty if the node is not locked
 */
export const openMemberKeys = (dir: string, { keyPem, formerKeyPems = [] }: NodeIdentity, unlockKey = ""): KeyFile => {
  mkdirSync(dir, { recursive: true, mode: 0o700 });
  const unlock = unlockKey === "" ? [] : [unlockWrappingKey(unlockKey)];
  const own = nodeWrappingKey(keyPem);
  if (hasKeyFile(nodeDisk, dir))
    return openKeyFile(nodeDisk, dir, [...unlock, own, ...formerKeyPems.map(nodeWrappingKey)]);
  if (readRaftIdentity(dir)?.encrypted || hasMemberFile(dir))
    throw new TswarmError(
      "internal",
      `the file "keys" is missing in ${dir}: without it the log can't be decrypted. ${REJOIN}`,
    );
  return createKeyFile(nodeDisk, dir, unlock[0] ?? own);
};
