// The file `keys` in a member's folder holds the member's data keys. They are wrapped with the node's private key or,
// with autolock, with the cluster's unlock key.
//
// The file has one box per wrapping key, all with the same content. So a wrapping key can be replaced without a moment
// at which no key opens the file: first a box for the new key is added, and the old box is removed when the new key is
// durable.
//
// Without this file the whole log is lost, so there is a copy of it.
import { createPrivateKey, randomBytes } from "node:crypto";
import path from "node:path";
import { newerVersionError, TswarmError } from "#base/errors.ts";
import { type Box, type BoxKey, boxKey, openBox, sealBox, unlockBoxKey } from "#base/node/sealed-box.ts";
import type { Disk } from "#control-plane/store/log/raft/disk.ts";
import { type DataKey, type DataKeys, KEY_BYTES, SALT_BYTES } from "#control-plane/store/log/raft/keys.ts";
import { REJOIN } from "#control-plane/store/log/raft/rejoin.ts";

export type KeyFile = DataKeys & {
  /** The version of the cluster's autolock setting that the file was last changed for; 0: never. */
  readonly lockVersion: number;
  /** Ids of the wrapping keys that open the file. */
  readonly openedBy: readonly string[];
  /** Lets `key` open the file too. */
  add(key: BoxKey): void;
  /** Lets only `key` open the file. */
  keepOnly(key: BoxKey): void;
  /** Creates a new data key for everything written from now on, and lets `also` open the file too. */
  rotate(lockVersion: number, also: BoxKey): void;
};

type Stored = { readonly version: 1; readonly boxes: readonly Box[] };
type Content = {
  readonly lockVersion: number;
  readonly keys: readonly { readonly id: number; readonly key: string }[];
};

const NAME = "keys";
const COPY = "keys.copy";
const BOUND = "tswarm keys 1";

/** Derives the wrapping key of a node from its private key (PEM). */
export const nodeWrappingKey = (keyPem: string): BoxKey =>
  boxKey(createPrivateKey(keyPem).export({ type: "pkcs8", format: "der" }), "node key");

export const unlockWrappingKey = (unlockKey: string): BoxKey => unlockBoxKey(unlockKey, "unlock key");

/** Replaces a file atomically and durably. */
const replace = (disk: Disk, dir: string, name: string, stored: Stored): void => {
  const tmp = path.join(dir, `${NAME}.tmp`);
  if (disk.list(dir).includes(`${NAME}.tmp`)) disk.remove(tmp);
  const file = disk.open(tmp, "create");
  try {
    file.write(Buffer.from(`${JSON.stringify(stored)}\n`), 0);
    file.syncNow();
  } finally {
    file.close();
  }
  disk.rename(tmp, path.join(dir, name));
  disk.syncDirectory(dir);
};

/** Writes the copy first. So a removed wrapping key never opens the copy of a file that it does not open. */
const store = (disk: Disk, dir: string, stored: Stored): void => {
  for (const name of [COPY, NAME]) replace(disk, dir, name, stored);
};

const isBox = (box: Partial<Box> | null): boolean =>
  [box?.key, box?.nonce, box?.sealed].every((field) => typeof field === "string");

const load = (disk: Disk, file: string): Stored => {
  let stored: Stored;
  try {
    stored = JSON.parse(disk.read(file).toString());
  } catch (cause) {
    throw new TswarmError("internal", `${file} is damaged`, { cause });
  }
  if (!Array.isArray(stored?.boxes) || !stored.boxes.every(isBox))
    throw new TswarmError("internal", `${file} is damaged`);
  if (stored.version > 1) throw newerVersionError(file, stored.version, 1);
  if (stored.version !== 1) throw new TswarmError("internal", `${file} is damaged`);
  return stored;
};

export const hasKeyFile = (disk: Disk, dir: string): boolean => disk.list(dir).includes(NAME);

class WrappedKeys implements KeyFile {
  #disk: Disk;
  #dir: string;
  #keys: readonly DataKey[];
  #openers: readonly BoxKey[];
  lockVersion: number;
  openedBy: readonly string[];

  constructor(disk: Disk, dir: string, { lockVersion, keys }: Content, by: readonly BoxKey[], openedBy: string[]) {
    this.#disk = disk;
    this.#dir = dir;
    this.#keys = keys.map(({ id, key }) => ({ id, key: Buffer.from(key, "base64") }));
    this.#openers = by;
    this.lockVersion = lockVersion;
    this.openedBy = openedBy;
  }

  current(): DataKey {
    return this.#keys.at(-1)!;
  }

  get(id: number): Uint8Array | undefined {
    return this.#keys.find((k) => k.id === id)?.key;
  }

  salt(): Uint8Array {
    return randomBytes(SALT_BYTES);
  }

  retain(needed: ReadonlySet<number>): void {
    const kept = this.#keys.filter((k) => needed.has(k.id) || k === this.current());
    if (kept.length < this.#keys.length) this.#store(this.#openers, kept, this.lockVersion);
  }

  #with(key: BoxKey): BoxKey[] {
    return [...this.#openers.filter(({ id }) => id !== key.id), key];
  }

  add(key: BoxKey): void {
    this.#store(this.#with(key), this.#keys, this.lockVersion);
  }

  keepOnly(key: BoxKey): void {
    this.#store([key], this.#keys, this.lockVersion);
  }

  rotate(lockVersion: number, also: BoxKey): void {
    const id = (this.#keys.at(-1)?.id ?? 0) + 1;
    this.#store(this.#with(also), [...this.#keys, { id, key: randomBytes(KEY_BYTES) }], lockVersion);
  }

  /**
   * Writes the file before it changes the keys in memory: no data may be encrypted with a key that a crash would lose.
   */
  #store(by: readonly BoxKey[], keys: readonly DataKey[], lockVersion: number): void {
    const content = { lockVersion, keys: keys.map((k) => ({ id: k.id, key: Buffer.from(k.key).toString("base64") })) };
    store(this.#disk, this.#dir, { version: 1, boxes: by.map((key) => sealBox(key, JSON.stringify(content), BOUND)) });
    this.#openers = by;
    this.#keys = keys;
    this.lockVersion = lockVersion;
    this.openedBy = by.map(({ id }) => id);
  }
}

/** Creates the file with a first data key. */
export const createKeyFile = (disk: Disk, dir: string, key: BoxKey): KeyFile => {
  const keys = new WrappedKeys(disk, dir, { lockVersion: 0, keys: [] }, [], []);
  keys.rotate(0, key);
  return keys;
};

const open = (disk: Disk, dir: string, name: string, candidates: readonly BoxKey[]): WrappedKeys => {
  const file = path.join(dir, name);
  const { boxes } = load(disk, file);
  const by = candidates.filter(({ id }) => boxes.some((box) => box.key === id));
  const [first] = by;
  if (first === undefined)
    throw new TswarmError("forbidden", `${file} is encrypted with a key that this node does not have. ${REJOIN}`);
  let content: Content;
  try {
    content = JSON.parse(openBox(first, boxes.find((box) => box.key === first.id)!, BOUND));
  } catch (cause) {
    throw new TswarmError("internal", `${file} is damaged`, { cause });
  }
  const openedBy = boxes.map(({ key }) => key);
  return new WrappedKeys(disk, dir, content, by, openedBy);
};

/** For a file that a recovery or an earlier version has written without a copy. */
const createCopy = (disk: Disk, dir: string): void => {
  if (disk.list(dir).includes(COPY)) return;
  try {
    replace(disk, dir, COPY, load(disk, path.join(dir, NAME)));
  } catch {
    // The disk may be full or read-only.
  }
};

/**
 * Opens the file, or its copy, with the first of `candidates` that fits. Throws `forbidden` when none does, `internal` on
 * damage.
 */
export const openKeyFile = (disk: Disk, dir: string, candidates: readonly BoxKey[]): KeyFile => {
  try {
    const keys = open(disk, dir, NAME, candidates);
    createCopy(disk, dir);
    return keys;
  } catch (error) {
    let keys: WrappedKeys;
    try {
      keys = open(disk, dir, COPY, candidates);
    } catch {
      throw error;
    }
    replace(disk, dir, NAME, load(disk, path.join(dir, COPY)));
    return keys;
  }
};
