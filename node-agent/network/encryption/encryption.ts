// This node's part in the encryption of overlays: it has a key pair for each epoch of the cluster, and computes the keys
// for its peers.
//
// The kernel numbers the packets of each key. Peers drop numbers that they have seen, so a key must not be used again
// after the kernel has forgotten its number. The kernel therefore keeps the states of a peer as long as their keys are
// valid, also while the nodes share no network. Pairs and peers are in the run folder, whose files are gone after a
// reboot, like the states. They never reach a disk on usual hosts.
import type { KeyObject } from "node:crypto";
import { isDeepStrictEqual } from "node:util";
import { attempt } from "#base/attempt.ts";
import { readReplacedFile, removeReplacedFile, replaceFile } from "#base/node/replaced-file.ts";
import { familyOf } from "#net/model/cidr.ts";
import type { Cipher } from "#net/model/encryption.ts";
import type { EncryptedPeer, EspKey } from "#net/model/host-networks.ts";
import { createSpiOwners } from "#node-agent/network/encryption/spi-owners.ts";
import {
  type Connection,
  espKey,
  newKeyPair,
  type PublicHalf,
  privateKeyBytes,
  privateKeyFrom,
  publicKeyOf,
  sharedSecret,
} from "#node-agent/network/encryption/traffic-keys.ts";
import type { EncryptionEpochs } from "#proto/gen/dispatcher.ts";
import { EncryptionKey } from "#proto/gen/types.ts";

/** A node on an encrypted network. */
export type Peer = {
  readonly nodeId: string;
  readonly vtep: string;
  readonly cipher: Cipher;
  readonly keys: readonly EncryptionKey[];
};

type KeyPair = {
  readonly epoch: number;
  readonly privateKey: KeyObject;
  readonly publicKey: Uint8Array;
  readonly spiSalt: Uint8Array;
  /** See `requestNewKeys`. */
  readonly worn: boolean;
};

type Self = {
  readonly nodeId: string;
  /** The address that the other nodes know. */
  readonly vtep: string;
  /** This host's own address. Differs from `vtep` behind NAT. */
  readonly ownVtep: string;
};

export type Encryption = {
  /** The public halves, for the managers. */
  published(): EncryptionKey[];
  /**
   * Sets the addresses of this node. Call it before the other methods. Replaces the key pairs if an address has changed:
   * the kernel then needs new states, which must not have keys that were used before.
   */
  setSelf(self: Self): void;
  /** Creates key pairs for these epochs, and deletes those of all others. */
  follow(epochs: EncryptionEpochs): void;
  /** Returns the keys for packets to and from these nodes, and those of former peers. */
  keysFor(peers: readonly Peer[]): readonly EncryptedPeer[];
  /** Replaces all key pairs, because the kernel has lost states with them. */
  renew(): void;
  /** Whether there may be states with keys of this node. */
  hasPeers(): boolean;
  /** Requests a change of keys from the managers, because the active ones were used for too many packets. */
  requestNewKeys(): void;
  /** The node has left its cluster. */
  forget(): void;
};

export type EncryptionOptions = {
  readonly file: string;
  /** Whether the kernel has ESP. Without it, this node has no keys. */
  readonly isSupported: boolean;
  /** Whether the kernel has states with keys from an earlier process of the agent. */
  readonly hasStates: boolean;
  /** Called when the result of `published` has changed. */
  readonly onPublished: () => void;
};

const NO_EPOCHS: EncryptionEpochs = { clusterId: "", active: 0, next: 0, former: 0 };

/** What outlives a process of the agent. `peers`: all for which there may be states with these pairs. */
type Kept = { readonly pairs: readonly KeyPair[]; readonly peers: readonly Peer[]; readonly self: Self };
const NOTHING: Kept = { pairs: [], peers: [], self: { nodeId: "", vtep: "", ownVtep: "" } };

const isUnchanged = (a: Peer, b: Peer | undefined): boolean =>
  a.keys === b?.keys && a.vtep === b.vtep && a.nodeId === b.nodeId && a.cipher === b.cipher;

export const createEncryption = ({ file, isSupported, hasStates, onPublished }: EncryptionOptions): Encryption => {
  let { pairs, peers: known, self } = hasStates ? load(file) : NOTHING;
  let epochs = NO_EPOCHS;
  const connections = createConnections();
  const spiOwners = createSpiOwners();

  const isBehindNat = (): boolean => self.vtep !== self.ownVtep;

  const replacePairs = (next: readonly KeyPair[]): void => {
    pairs = next;
    save(file, { pairs, peers: known, self });
    onPublished();
  };

  /**
   * Returns the peers that share no network with this node any more, while there is a key for them. One whose address
   * now belongs to another node is forgotten, because its packets would be accepted as those of that node. So are those
   * that this node can't reach from its present address.
   */
  const remember = (peers: readonly Peer[]): readonly Peer[] => {
    const addresses = new Set(peers.map(({ vtep }) => vtep));
    const nodes = new Set(peers.map(({ nodeId, cipher }) => `${cipher} ${nodeId}`));
    const left = known.filter(
      ({ nodeId, cipher, vtep, keys }) =>
        !nodes.has(`${cipher} ${nodeId}`) &&
        !addresses.has(vtep) &&
        familyOf(vtep) === familyOf(self.vtep) &&
        keys.some(({ epoch }) => pairs.some((pair) => pair.epoch === epoch)),
    );
    const next = [...peers, ...left];
    const isSame = next.length === known.length && next.every((peer, i) => isUnchanged(peer, known[i]));
    known = next;
    if (!isSame) save(file, { pairs, peers: known, self });
    return left;
  };

  /** Keeps those of the usable pairs that are needed, and creates the missing ones. */
  const complete = (usable: readonly KeyPair[]): void => {
    if (!isSupported) return;
    const kept = usable.filter(({ epoch }) => [epochs.former, epochs.active, epochs.next].includes(epoch));
    // Without a key for the former epoch, the node has no packets with it to wait for.
    const missing = [epochs.active, epochs.next].filter((epoch) => epoch > 0 && !kept.some((p) => p.epoch === epoch));
    if (missing.length === 0 && kept.length === pairs.length) return;
    replacePairs([...kept, ...missing.map((epoch) => ({ epoch, worn: false, ...newKeyPair() }))]);
  };

  const requestNewKeys = (): void => {
    if (pairs.some(({ epoch, worn }) => epoch === epochs.active && !worn))
      replacePairs(pairs.map((pair) => (pair.epoch === epochs.active ? { ...pair, worn: true } : pair)));
  };

  return {
    published: () =>
      pairs.map(({ epoch, publicKey, spiSalt, worn }) => ({
        epoch,
        publicKey: Buffer.from(publicKey),
        spiSalt: Buffer.from(spiSalt),
        worn,
        behindNat: isBehindNat(),
      })),
    setSelf({ nodeId, vtep, ownVtep }) {
      const before = self;
      self = { nodeId, vtep, ownVtep };
      if (before.vtep !== "" && !isDeepStrictEqual(self, before)) complete([]);
    },
    follow(next) {
      epochs = next;
      complete(pairs);
    },
    keysFor(peers) {
      const { clusterId, former, active, next } = epochs;
      const left = new Set(remember(peers));
      const encrypted = [...peers, ...left].map((peer): EncryptedPeer => {
        const keysIn = (epoch: number): Keys | undefined => {
          const pair = pairs.find((each) => each.epoch === epoch);
          const key = peer.keys.find((each) => each.epoch === epoch);
          return pair && key && connections.keys({ clusterId, epoch, cipher: peer.cipher }, pair, self, peer, key);
        };
        const inbound = [former, active, next].flatMap((epoch) => keysIn(epoch)?.inbound ?? []);
        const { vtep, cipher } = peer;
        const outbound = keysIn(active)?.outbound;
        const inUdp = isBehindNat() || peer.keys.some(({ behindNat }) => behindNat);
        return { vtep, cipher, inbound, outbound, inUdp, ...(left.has(peer) && { isFormer: true }) };
      });
      connections.dropUnused();
      const { accepted, collides } = spiOwners.assign(encrypted);
      // With the next keys, the peers will have other SPIs.
      if (collides) requestNewKeys();
      return accepted;
    },
    renew: () => complete([]),
    requestNewKeys,
    hasPeers: () => known.length > 0,
    forget() {
      ({ pairs, peers: known, self } = NOTHING);
      epochs = NO_EPOCHS;
      removeReplacedFile(file);
    },
  };
};

type Keys = { readonly inbound: EspKey; readonly outbound: EspKey };
/** Remembers the keys of each connection, because the exchange takes 0.1 ms and the desired state changes often. */
const createConnections = () => {
  type Known = { readonly inputs: readonly unknown[]; readonly keys: Keys | undefined };
  let known = new Map<string, Known>();
  let used = new Map<string, Known>();
  return {
    /** Returns undefined if the peer has published an invalid key. */
    keys(on: Connection, pair: KeyPair, self: Self, peer: Peer, key: EncryptionKey): Keys | undefined {
      const id = `${on.cipher} ${on.epoch} ${peer.nodeId}`;
      const inputs = [on.clusterId, pair.privateKey, self.nodeId, self.vtep, peer.vtep, key];
      let found = known.get(id);
      if (found === undefined || inputs.some((input, i) => input !== found!.inputs[i])) {
        const own: PublicHalf = { ...self, publicKey: pair.publicKey, spiSalt: pair.spiSalt };
        const other: PublicHalf = { ...peer, publicKey: key.publicKey, spiSalt: key.spiSalt };
        found = { inputs, keys: derive(pair.privateKey, on, own, other) };
      }
      used.set(id, found);
      return found.keys;
    },
    dropUnused(): void {
      known = used;
      used = new Map();
    },
  };
};

const derive = (privateKey: KeyObject, on: Connection, own: PublicHalf, other: PublicHalf): Keys | undefined =>
  attempt(() => {
    const secret = sharedSecret(privateKey, other.publicKey);
    return { inbound: espKey(secret, on, other, own), outbound: espKey(secret, on, own, other) };
  });

type StoredPair = {
  readonly epoch: number;
  readonly worn: boolean;
  readonly privateKey: string;
  readonly spiSalt: string;
};
type StoredPeer = Omit<Peer, "keys"> & { readonly keys: readonly string[] };

const keyText = (key: EncryptionKey): string => Buffer.from(EncryptionKey.encode(key).finish()).toString("base64");
const keyOf = (text: string): EncryptionKey => EncryptionKey.decode(Buffer.from(text, "base64"));

/** Only root can read the file. */
const save = (file: string, { pairs, peers, self }: Kept): void => {
  const stored = {
    pairs: pairs.map(
      ({ epoch, worn, privateKey, spiSalt }): StoredPair => ({
        epoch,
        worn,
        privateKey: privateKeyBytes(privateKey).toString("base64"),
        spiSalt: Buffer.from(spiSalt).toString("base64"),
      }),
    ),
    peers: peers.map((peer): StoredPeer => ({ ...peer, keys: peer.keys.map(keyText) })),
    self,
  };
  replaceFile(file, Buffer.from(JSON.stringify(stored)));
};

/** Returns nothing if the file is missing or damaged: new pairs are then created. */
const load = (file: string): Kept => {
  try {
    const bytes = readReplacedFile(file);
    if (bytes === undefined) return NOTHING;
    const stored = JSON.parse(bytes.toString()) as { pairs: StoredPair[]; peers: StoredPeer[]; self: Self };
    return {
      pairs: stored.pairs.map(({ epoch, worn, privateKey: key, spiSalt }) => {
        const privateKey = privateKeyFrom(Buffer.from(key, "base64"));
        return { epoch, worn, privateKey, publicKey: publicKeyOf(privateKey), spiSalt: Buffer.from(spiSalt, "base64") };
      }),
      peers: stored.peers.map((peer) => ({ ...peer, keys: peer.keys.map(keyOf) })),
      self: stored.self,
    };
  } catch {
    return NOTHING;
  }
};
