import { mkdtempSync, readFileSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import type { EncryptedPeer } from "#net/model/host-networks.ts";
import type { EncryptionEpochs } from "#proto/gen/dispatcher.ts";
import { createEncryption, type Encryption, type EncryptionOptions } from "./encryption.ts";

const FIRST: EncryptionEpochs = { clusterId: "cluster", active: 1, next: 0, former: 0 };

describe("keys of a node for encrypted networks", () => {
  let folder: string;
  let published = 0;
  beforeEach(() => {
    folder = mkdtempSync(join(tmpdir(), "tswarm-keys-"));
    published = 0;
  });
  afterEach(() => rmSync(folder, { recursive: true }));

  const create = (name = "a", options: Partial<EncryptionOptions> = {}, self = selfOf(name)): Encryption => {
    const file = join(folder, name);
    const usual = { file, isSupported: true, hasStates: false, onPublished: () => published++ };
    const encryption = createEncryption({ ...usual, ...options });
    encryption.setSelf(self);
    return encryption;
  };
  const epochsOf = (encryption: Encryption): number[] => encryption.published().map(({ epoch }) => epoch);
  const addressOf = (name: string) => `192.0.2.${name.charCodeAt(0)}`;
  const selfOf = (name: string) => ({ nodeId: name, vtep: addressOf(name), ownVtep: addressOf(name) });
  const keysFor = (own: Encryption, others: Readonly<Record<string, Encryption>>): EncryptedPeer[] => [
    ...own.keysFor(
      Object.entries(others).map(([other, { published: keys }]) => ({
        nodeId: other,
        vtep: addressOf(other),
        cipher: "aes-gcm-128",
        keys: keys(),
      })),
    ),
  ];

  it("has a pair for each epoch, and deletes those of others", () => {
    const encryption = create();
    encryption.follow(FIRST);
    const [first] = encryption.published();
    encryption.follow({ ...FIRST, next: 2 });
    expect(epochsOf(encryption)).to.deep.equal([1, 2]);
    expect(encryption.published()[0]).to.deep.equal(first);
    const file = () => JSON.parse(readFileSync(join(folder, "a"), "utf8")).pairs as object[];
    expect(file()).to.have.length(2);
    encryption.follow({ ...FIRST, active: 2, former: 1 });
    expect(epochsOf(encryption)).to.deep.equal([1, 2]);
    encryption.follow({ ...FIRST, active: 2 });
    expect(epochsOf(encryption)).to.deep.equal([2]);
    expect(file()).to.have.length(1);
    expect(statSync(join(folder, "a")).mode & 0o777).to.equal(0o600);
    expect(published).to.equal(3);
  });

  it("derives keys that fit those of the peer, at each step of a change", () => {
    const [a, b] = [create("a"), create("b")];
    const matchingKeys = (): number => {
      const [toB] = keysFor(a, { b });
      const [toA] = keysFor(b, { a });
      expect(toA!.inbound).to.deep.include(toB!.outbound);
      expect(toB!.inbound).to.deep.include(toA!.outbound);
      return toA!.inbound.length;
    };
    for (const [epochs, states] of [
      [FIRST, 1],
      [{ ...FIRST, next: 2 }, 2],
      [{ ...FIRST, active: 2, former: 1 }, 2],
      [{ ...FIRST, active: 2 }, 1],
    ] as const) {
      for (const each of [a, b]) each.follow(epochs);
      expect(matchingKeys()).to.equal(states);
    }
    const before = keysFor(a, { b });
    expect(keysFor(a, { b })).to.deep.equal(before);
    b.renew();
    expect(keysFor(a, { b })[0]!.outbound!.spi).not.to.equal(before[0]!.outbound!.spi);
    expect(matchingKeys()).to.equal(1);
  });

  it("sends nothing to a peer without a key, or with an invalid one", () => {
    const a = create();
    a.follow(FIRST);
    const invalid = { epoch: 1, publicKey: Buffer.alloc(32), spiSalt: Buffer.alloc(16), worn: false, behindNat: false };
    for (const keys of [[], [{ ...invalid, epoch: 7 }], [invalid]])
      expect(a.keysFor([{ nodeId: "b", vtep: addressOf("b"), cipher: "aes-gcm-128", keys }])).to.deep.equal([
        { vtep: selfOf("b").vtep, cipher: "aes-gcm-128", inbound: [], outbound: undefined, inUdp: false },
      ]);
  });

  it("keeps the states of a peer that shares no network any more, as long as their keys are valid", () => {
    const [a, b] = [create("a"), create("b")];
    for (const each of [a, b]) each.follow(FIRST);
    const [present] = keysFor(a, { b });
    const former = [{ ...present, isFormer: true }];
    expect(keysFor(a, {})).to.deep.equal(former);
    const restarted = create("a", { hasStates: true });
    restarted.follow(FIRST);
    expect(keysFor(restarted, {})).to.deep.equal(former);
    expect(keysFor(a, { b })).to.deep.equal([present]);
    expect(a.hasPeers()).to.equal(true);
    a.follow({ ...FIRST, active: 2 });
    expect(keysFor(a, {})).to.deep.equal([]);
    expect(a.hasPeers()).to.equal(false);
  });

  it("sends ESP in UDP packets if one of the two is behind NAT", () => {
    const [a, b] = [create("a"), create("b")];
    for (const each of [a, b]) each.follow(FIRST);
    expect(keysFor(a, { b })[0]!.inUdp).to.equal(false);
    b.setSelf({ ...selfOf("b"), vtep: "203.0.113.9" });
    expect([keysFor(a, { b })[0]!.inUdp, keysFor(b, { a })[0]!.inUdp]).to.deep.equal([true, true]);
  });

  it("replaces its pairs when an address changes, because the kernel needs new states", () => {
    const self = { nodeId: "a", vtep: "203.0.113.9", ownVtep: "10.0.0.9" };
    const a = create("a", {}, self);
    a.follow(FIRST);
    const [before] = a.published();
    const restarted = create("a", { hasStates: true }, self);
    restarted.follow(FIRST);
    expect(restarted.published()).to.deep.equal([before]);
    const used = new Set([before!.publicKey.toString("hex")]);
    // The first address comes back, but its keys were used.
    for (const ownVtep of ["10.0.0.10", "10.0.0.9"]) {
      restarted.setSelf({ ...self, ownVtep });
      used.add(restarted.published()[0]!.publicKey.toString("hex"));
    }
    expect(used.size).to.equal(3);
  });

  it("forgets a peer whose address belongs to another node", () => {
    const [a, b, c] = [create("a"), create("b"), create("c")];
    for (const each of [a, b, c]) each.follow(FIRST);
    keysFor(a, { b });
    const other = { nodeId: "c", vtep: selfOf("b").vtep, cipher: "aes-gcm-128", keys: c.published() } as const;
    expect(a.keysFor([other])).to.have.length(1);
  });

  it("uses the keys of an earlier process only if the kernel still has states with them", () => {
    const first = create();
    first.follow(FIRST);
    const again = create("a", { hasStates: true });
    again.follow(FIRST);
    expect(again.published()).to.deep.equal(first.published());
    const rebooted = create();
    rebooted.follow(FIRST);
    expect(rebooted.published()).not.to.deep.equal(first.published());
    rebooted.forget();
    expect(create("a", { hasStates: true }).published()).to.deep.equal([]);
  });

  it("requests new keys once, when the present ones were used too often", () => {
    const encryption = create();
    encryption.follow(FIRST);
    encryption.requestNewKeys();
    encryption.requestNewKeys();
    expect(encryption.published().map(({ worn }) => worn)).to.deep.equal([true]);
    expect(published).to.equal(2);
    encryption.follow({ ...FIRST, next: 2 });
    expect(encryption.published().map(({ worn }) => worn)).to.deep.equal([true, false]);
  });

  it("has no keys if the kernel can't encrypt", () => {
    const encryption = create("a", { isSupported: false });
    encryption.follow(FIRST);
    expect(encryption.published()).to.deep.equal([]);
  });
});
