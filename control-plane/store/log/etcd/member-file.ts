// The file `datastore` in a member's folder, which takes the place of its log: how to reach etcd, and how to read its data.
// The member's data keys encrypt it, so autolock covers it.
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { newerVersionError } from "#base/errors.ts";
import { existsWithCopy, repairFromCopy, writeWithCopy } from "#base/node/copied-file.ts";
import { boxKey, openBox, sealBox } from "#base/node/sealed-box.ts";
import type { DataKeys } from "#control-plane/store/log/raft/keys.ts";
import { REJOIN } from "#control-plane/store/log/raft/rejoin.ts";
import type { Datastore } from "#proto/gen/datastore.ts";

const VERSION = 1;
const PURPOSE = "datastore file 1";

export type MemberFile = { readonly datastore: Datastore; readonly raftId: number; readonly secret: string };

const pathIn = (dir: string): string => join(dir, "datastore");

export const hasMemberFile = (dir: string): boolean => existsWithCopy(pathIn(dir));

export const writeMemberFile = (dir: string, keys: DataKeys, content: MemberFile): void => {
  const { id, key } = keys.current();
  const box = sealBox(boxKey(key, PURPOSE), JSON.stringify(content), PURPOSE);
  writeWithCopy(pathIn(dir), JSON.stringify({ version: VERSION, keyId: id, box }));
};

export const readMemberFile = (dir: string, keys: DataKeys): MemberFile => {
  const path = pathIn(dir);
  const parse = (text: string): MemberFile => {
    const { version, keyId, box } = JSON.parse(text);
    if (version > VERSION) throw newerVersionError(path, version, VERSION);
    return JSON.parse(openBox(boxKey(keys.get(keyId)!, PURPOSE), box, PURPOSE));
  };
  repairFromCopy(path, parse, REJOIN);
  return parse(readFileSync(path, "utf8"));
};
