// A node's identity on disk: its key, its certificate and the CA certificate. They share one file, so that a crash
// during a renewal can't leave a key without its certificate, which would lock the node out of the cluster. In a
// cluster with autolock, a manager's keys are encrypted with the unlock key. So nobody can impersonate a manager with
// just its disk.
import { createHash, createPrivateKey, X509Certificate } from "node:crypto";
import { mkdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { decodeOrThrow, fieldError, TswarmError } from "#base/errors.ts";
import { existsWithCopy, removeWithCopy, repairFromCopy, writeWithCopy } from "#base/node/copied-file.ts";
import { readTextIfExists } from "#base/node/files.ts";
import { readCa, readCertificate, type Subject } from "#base/node/pki.ts";
import { type Box, openBox, sealBox, unlockBoxKey } from "#base/node/sealed-box.ts";
import { lockedError } from "#base/unlock-key.ts";

export type NodeIdentity = Keys & {
  readonly certificatePem: string;
  readonly caPem: string;
};

type Keys = {
  readonly keyPem: string;
  /**
   * A manager's former keys, newest first. The data keys of its log may still be encrypted with one of them. They are
   * deleted when the manager reports that it has encrypted its data keys with the current key.
   */
  readonly formerKeyPems?: readonly string[];
};

/** An identity together with the node, cluster and role that its certificate names. */
export type Membership = NodeIdentity & Subject;

type Stored = Omit<NodeIdentity, keyof Keys> & (Keys | { readonly locked: Box });

const PURPOSE = "identity";

const fileIn = (dir: string): string => join(dir, "identity.json");

/** Encrypts the keys if `unlockKey` is not empty. Otherwise only the file's permissions protect them. */
export const saveIdentity = (dir: string, identity: NodeIdentity, unlockKey = ""): void => {
  const { keyPem, formerKeyPems, certificatePem, caPem } = identity;
  const keys: Keys = formerKeyPems === undefined ? { keyPem } : { keyPem, formerKeyPems };
  const stored: Stored =
    unlockKey === ""
      ? { ...keys, certificatePem, caPem }
      : { locked: sealBox(unlockBoxKey(unlockKey, PURPOSE), JSON.stringify(keys), PURPOSE), certificatePem, caPem };
  mkdirSync(dir, { recursive: true, mode: 0o700 });
  writeWithCopy(fileIn(dir), JSON.stringify(stored));
};

const damaged = (dir: string, cause?: unknown): TswarmError =>
  new TswarmError("internal", `${fileIn(dir)} is damaged`, { cause });

const areTexts = (...values: unknown[]): boolean => values.every((value) => typeof value === "string");

const isStored = (found: (Partial<Keys & { locked: Box }> & Partial<Stored>) | null): found is Stored => {
  if (!areTexts(found?.certificatePem, found?.caPem)) return false;
  const { locked, keyPem, formerKeyPems } = found!;
  if (locked) return areTexts(locked.key, locked.nonce, locked.sealed);
  return (
    areTexts(keyPem) && (formerKeyPems === undefined || (Array.isArray(formerKeyPems) && areTexts(...formerKeyPems)))
  );
};

const load = (dir: string): Stored | undefined => {
  const text = readTextIfExists(fileIn(dir));
  return text === undefined ? undefined : parse(dir, text);
};

const parse = (dir: string, text: string): Stored => {
  const found = decodeOrThrow("internal", fileIn(dir), () => JSON.parse(text));
  if (!isStored(found)) throw damaged(dir);
  return found;
};

/** Throws if a part of the text is damaged, or belongs to another identity. */
const check = (dir: string, text: string): void => {
  const stored = parse(dir, text);
  subjectOf(dir, stored);
  decodeOrThrow("internal", `the CA certificate in ${fileIn(dir)}`, () => readCa(stored.caPem));
  if ("locked" in stored) return;
  const key = decodeOrThrow("internal", `the key in ${fileIn(dir)}`, () => createPrivateKey(stored.keyPem));
  if (!new X509Certificate(stored.certificatePem).checkPrivateKey(key))
    throw new TswarmError("internal", `the key in ${fileIn(dir)} does not belong to the certificate`);
};

const subjectOf = (dir: string, { certificatePem }: Stored): Subject => {
  const { nodeId, clusterId, role } = decodeOrThrow("internal", `the certificate in ${fileIn(dir)}`, () =>
    readCertificate(certificatePem),
  );
  return { nodeId, clusterId, role };
};

/**
 * Replaces the file by its copy if it is damaged or missing, and returns its path in that case. Does nothing if the node
 * does not belong to a cluster.
 */
export const repairIdentity = (dir: string): string | undefined => {
  const path = fileIn(dir);
  if (!existsWithCopy(path)) return undefined;
  const remedy =
    `Remove ${dir}, restart the agent, and join the cluster again with \`tsctl cluster join\`. ` +
    "If this was the only manager, use `tsctl cluster restore` instead.";
  return repairFromCopy(path, (text) => check(dir, text), remedy) ? path : undefined;
};

/**
 * Returns undefined if the node does not belong to a cluster. If the keys are locked, throws `unavailable` without an
 * `unlockKey`, and `forbidden` with a wrong one.
 */
export const loadIdentity = (dir: string, unlockKey = ""): Membership | undefined => {
  const stored = load(dir);
  if (stored === undefined) return undefined;
  const { certificatePem, caPem } = stored;
  const subject = subjectOf(dir, stored);
  const keys = "locked" in stored ? unlock(dir, stored.locked, unlockKey) : stored;
  return { ...keys, certificatePem, caPem, ...subject };
};

const unlock = (dir: string, box: Box, unlockKey: string): Keys => {
  if (unlockKey === "") throw lockedError();
  const key = unlockBoxKey(unlockKey, PURPOSE);
  if (box.key !== key.id)
    throw fieldError(
      "forbidden",
      "unlock key",
      "this manager is locked with another key",
      "If it was down while the key was rotated, use the key that was valid when it went down",
    );
  try {
    return JSON.parse(openBox(key, box, PURPOSE));
  } catch (cause) {
    throw damaged(dir, cause);
  }
};

/** Identifies a node whose keys are locked. Undefined if they are not, or if the node does not belong to a cluster. */
export const lockedSubject = (dir: string): Subject | undefined => {
  const stored = load(dir);
  return stored !== undefined && "locked" in stored ? subjectOf(dir, stored) : undefined;
};

/** SHA-256 in hex, with which agent and manager refer to a private key. */
export const digestOfKey = (keyPem: string): string => createHash("sha256").update(keyPem).digest("hex");

export const deleteIdentity = (dir: string): void => {
  removeWithCopy(fileIn(dir));
  rmSync(dir, { recursive: true, force: true });
};
