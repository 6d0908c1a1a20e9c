import { createHash } from "node:crypto";
import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { newUnlockKey } from "#base/unlock-key.ts";
import { CLUSTER, oldState } from "#control-plane/manager/recovery/testing/old-manager.ts";
import { contentsOf, stateOf } from "#control-plane/store/backup-file/contents.ts";
import {
  decodeBackup,
  encodeBackup,
  openBackup,
  openWithPassword,
  passwordLock,
} from "#control-plane/store/backup-file/format.ts";

const HEADER = { clusterId: CLUSTER, createdAt: 1_000, index: 10, version: "0.1.0", raftIds: [1, 2, 3] };

/** Splits the bytes into chunks of `size`, as reads from a file or network do. */
async function* inPieces(bytes: Uint8Array, size: number): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < bytes.length; at += size) yield bytes.subarray(at, at + size);
}
const decode = (bytes: Uint8Array, size = 1 << 16) => decodeBackup(inPieces(bytes, size));

describe("backup", () => {
  const file = Buffer.concat([...encodeBackup(HEADER, oldState().snapshot())]);
  const refusal = (work: Promise<unknown>): Promise<TswarmError> =>
    work.then(
      () => expect.fail("was not refused"),
      (error) => TswarmError.from(error),
    );
  /** Appends a valid checksum, as an attacker would. */
  const resealed = (body: Uint8Array): Buffer => Buffer.concat([body, createHash("sha256").update(body).digest()]);

  it("can be read in chunks of any size, and describes its contents", async () => {
    for (const size of [1, 7, 1 << 16]) {
      const backup = await decode(file, size);
      expect(backup.header).to.deep.equal({ ...HEADER, key: "", salt: Buffer.alloc(0) });
      expect(backup.bytes).to.equal(file.length);
      expect(contentsOf(backup)).to.deep.equal({
        clusterId: CLUSTER,
        clusterName: "default",
        createdAt: 1_000,
        index: 10,
        version: "0.1.0",
        bytes: file.length,
        nodes: 4,
        services: 2,
        networks: 4,
        tasks: 0,
      });
      expect(stateOf(backup).cluster()?.caKeyPem.toString()).to.equal("key");
    }
  });

  it("is refused if it is truncated at any byte", async () => {
    for (let length = 0; length < file.length; length++) {
      const error = await refusal(decode(file.subarray(0, length)));
      expect(error.code, String(length)).to.equal("invalid");
      expect(error.message, String(length)).to.match(/truncated|not a backup/);
    }
    expect((await refusal(decode(Buffer.concat([file, Buffer.from("x")])))).message).to.contain("data after its end");
  });

  it("is refused if any bit is flipped", async () => {
    for (let bit = 0; bit < file.length * 8; bit += 5) {
      const bytes = Buffer.from(file);
      bytes[bit >> 3]! ^= 1 << (bit & 7);
      expect((await refusal(decode(bytes))).code, String(bit)).to.be.oneOf(["invalid", "unsupported"]);
    }
  });

  it("distinguishes other files, newer formats, and a header that names another cluster", async () => {
    expect((await refusal(decode(Buffer.from("something else entirely")))).message).to.contain("not a backup");
    expect(
      (await refusal(decode(Buffer.from(file.toString("latin1").replace("TSWBACK1", "TSWBACK3"), "latin1")))).code,
    ).to.equal("unsupported");
    const other = await decode(Buffer.concat([...encodeBackup({ ...HEADER, clusterId: "c2" }, oldState().snapshot())]));
    expect(() => stateOf(other)).to.throw(TswarmError, "does not contain the cluster");
    const empty = await decode(Buffer.concat([...encodeBackup(HEADER, [])]));
    expect(() => stateOf(empty)).to.throw(TswarmError);
  });

  it("is refused with an error if the contents are invalid but the checksum is right", async () => {
    const magic = Buffer.from("TSWBACK1");
    const huge = Buffer.from([0xff, 0xff, 0xff, 0xff]);
    expect((await refusal(decode(resealed(Buffer.concat([magic, huge]))))).message).to.contain("impossible length");
    expect((await refusal(decode(resealed(Buffer.concat([magic, Buffer.alloc(4)]))))).message).to.contain("no header");
    const wild = Buffer.from([0, 0, 0, 2, 0xff, 0xff, 0, 0, 0, 0]);
    expect(await refusal(decode(resealed(Buffer.concat([magic, wild]))))).to.be.instanceOf(TswarmError);
  });

  it("can be sealed with a password, and is then opened by nothing else", async () => {
    const lock = await passwordLock("sesame", Buffer.alloc(32, 7));
    const pieces = [...encodeBackup(HEADER, oldState().snapshot(), lock)];
    expect(Buffer.concat(pieces).includes("certificate")).to.equal(false);
    const backup = await decode(Buffer.concat(pieces));
    expect(contentsOf(await openWithPassword(backup, "sesame"))).to.include({ nodes: 4, services: 2 });
    expect(await openWithPassword(backup, "other")).to.equal(undefined);
    expect(() => openBackup(backup, "")).to.throw(TswarmError, "--repository");
    const { message } = await refusal(openWithPassword({ ...backup, chunks: [] }, "sesame"));
    expect(message).to.include("was modified");
  });

  describe("of a cluster with autolock", () => {
    const key = (seed: number) => newUnlockKey(seededRandom(seed));
    const locked = Buffer.concat([
      ...encodeBackup(HEADER, oldState().snapshot(), { unlockKey: key(1), salt: Buffer.alloc(32, 7) }),
    ]);

    it("can be opened with the unlock key, and verified without it", async () => {
      expect(locked.includes("certificate")).to.equal(false);
      expect(file.includes("certificate")).to.equal(true);
      const backup = await decode(locked);
      expect(backup.sealed).to.equal(true);
      expect(contentsOf(openBackup(backup, key(1)))).to.include({ nodes: 4, services: 2 });
      expect(() => openBackup(backup, key(2)))
        .to.throw(TswarmError, "sealed with another key")
        .with.property("code", "forbidden");
    });

    it("is refused if it was modified, even with a valid checksum", async () => {
      const body = locked.subarray(0, -32);
      let refused = 0;
      for (let bit = 0; bit < body.length * 8; bit += 11) {
        const bytes = Buffer.from(body);
        bytes[bit >> 3]! ^= 1 << (bit & 7);
        const opened = decode(resealed(bytes)).then((b) => contentsOf(openBackup(b, key(1))));
        refused += await opened.then(
          () => 0,
          () => 1,
        );
      }
      expect(refused).to.equal(Math.ceil((body.length * 8) / 11));
    });

    it("is refused if it is sealed with the empty key", async () => {
      const pieces = encodeBackup(HEADER, oldState().snapshot(), { unlockKey: "", salt: Buffer.alloc(32, 7) });
      const backup = await decode(Buffer.concat([...pieces]));
      expect(() => openBackup(backup, "")).to.throw(TswarmError, "sealed with another key");
    });

    it("is refused if pieces are missing", async () => {
      const pieces = [...encodeBackup(HEADER, oldState().snapshot(), { unlockKey: key(1), salt: Buffer.alloc(32, 7) })];
      for (let i = 1; i < pieces.length - 2; i++) {
        const fewer = Buffer.concat(pieces.filter((_, n) => n !== i && n < pieces.length - 1));
        const backup = await decode(resealed(fewer));
        expect(() => openBackup(backup, key(1)), String(i)).to.throw(TswarmError, "was modified");
      }
    });
  });
});
