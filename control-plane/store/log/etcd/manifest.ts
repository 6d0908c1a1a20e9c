// The manifest has the managers, the data keys and the newest snapshot. It is stored with one envelope for each of its readers.
import { newerVersionError, TswarmError } from "#base/errors.ts";
import type { Peer } from "#control-plane/store/log/raft/peers.ts";
import { type Envelope, newSecret, openEnvelope, sealEnvelope } from "./envelope.ts";
import { inconsistent } from "./errors.ts";

/** Of everything below the prefix. */
const FORMAT = 1;

export type Member = Peer & {
  /** Empty until the manager has presented one. */
  readonly publicKey: string;
  /** It has caught up once. Only floating addresses count votes. */
  readonly voter: boolean;
};

export type SnapshotInfo = {
  readonly index: number;
  /** The link of the entry at `index`. */
  readonly link: string;
  readonly chunks: number;
  readonly bytes: number;
  readonly at: number;
  /** Neither the snapshot nor later entries use an older data key. */
  readonly keyId: number;
};

export type Manifest = {
  readonly clusterId: string;
  readonly members: readonly Member[];
  readonly formerIds: readonly number[];
  /** In base64. The last one encrypts. */
  readonly keys: readonly { readonly id: number; readonly key: string }[];
  /** The public key of the secret that opens the data when all managers are lost. */
  readonly recoveryKey: string;
  readonly snapshot: SnapshotInfo;
  /** Earlier entries are deleted. */
  readonly firstIndex: number;
};

type Stored = { readonly format: number; readonly clusterId: string; readonly envelopes: readonly Envelope[] };

export const sealManifest = (manifest: Manifest): Buffer => {
  const readers = [...manifest.members.map(({ publicKey }) => publicKey), manifest.recoveryKey].filter(Boolean);
  const envelopes = readers.map((key) => sealEnvelope(key, JSON.stringify(manifest)));
  return Buffer.from(JSON.stringify({ format: FORMAT, clusterId: manifest.clusterId, envelopes } satisfies Stored));
};

/** `manifest` is undefined if the secret does not open it. */
export const openManifest = (value: Buffer, secret: string): { clusterId: string; manifest: Manifest | undefined } => {
  try {
    const { format, clusterId, envelopes }: Stored = JSON.parse(value.toString());
    if (format > FORMAT) throw newerVersionError("the data in etcd", format, FORMAT);
    const content = openEnvelope(secret, envelopes);
    return { clusterId, manifest: content === undefined ? undefined : JSON.parse(content) };
  } catch (cause) {
    throw cause instanceof TswarmError ? cause : inconsistent("the manifest can't be read", cause);
  }
};

export const raftIdsOf = ({ members, formerIds }: Manifest): number[] => [
  ...members.map(({ raftId }) => raftId),
  ...formerIds,
];

const withNewKey = (manifest: Manifest): Manifest => ({
  ...manifest,
  keys: [...manifest.keys, { id: manifest.keys.at(-1)!.id + 1, key: newSecret() }],
});

export const withRecoveryKey = (manifest: Manifest, recoveryKey: string): Manifest =>
  manifest.recoveryKey === recoveryKey ? manifest : withNewKey({ ...manifest, recoveryKey });

export const withoutMember = (manifest: Manifest, raftId: number): Manifest => {
  if (manifest.formerIds.includes(raftId)) return manifest;
  const members = manifest.members.filter((member) => member.raftId !== raftId);
  if (members.length === manifest.members.length)
    throw new TswarmError("not_found", `no manager has the raft id ${raftId}`);
  if (members.length === 0) throw new TswarmError("conflict", "the last manager can't be removed");
  return withNewKey({ ...manifest, members, formerIds: [...manifest.formerIds, raftId] });
};

/** Adds a member, or changes its address. With another key it has lost its disk, and replaces its former self. */
export const withMember = (manifest: Manifest, nodeId: string, addr: string, publicKey?: string): Manifest => {
  const known = manifest.members.find((member) => member.nodeId === nodeId);
  if (known !== undefined && (publicKey ?? known.publicKey) === known.publicKey)
    return { ...manifest, members: manifest.members.map((member) => (member === known ? { ...known, addr } : member)) };
  const rest = known === undefined ? manifest : withoutMember(manifest, known.raftId);
  const member = { raftId: Math.max(...raftIdsOf(rest)) + 1, nodeId, addr, publicKey: publicKey ?? "", voter: false };
  return { ...rest, members: [...rest.members, member] };
};

export const withVoter = (manifest: Manifest, raftId: number): Manifest => ({
  ...manifest,
  members: manifest.members.map((member) => (member.raftId === raftId ? { ...member, voter: true } : member)),
});

/** Keeps the entries since the former snapshot, so that a manager that is slightly behind need not load the new one. */
export const withSnapshot = (manifest: Manifest, snapshot: SnapshotInfo): Manifest => ({
  ...manifest,
  snapshot,
  firstIndex: manifest.snapshot.index + 1,
  keys: manifest.keys.filter(({ id }) => id >= manifest.snapshot.keyId),
});
