// Checks that a member's files reveal nothing without the data key, and that encrypted parts are accepted only where
// they were written.
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { expect } from "chai";
import { type Logger, silentLogger } from "#base/log.ts";
import type { BoxKey } from "#base/node/sealed-box.ts";
import { createKeyAndRequest } from "#base/node/x509.ts";
import { createKeyFile, nodeWrappingKey, openKeyFile } from "#control-plane/store/log/raft/key-file.ts";
import type { DataKeys } from "#control-plane/store/log/raft/keys.ts";
import { openMemberFiles } from "#control-plane/store/log/raft/member-files.ts";
import { dropUnneededKeys } from "#control-plane/store/log/raft/needed-keys.ts";
import { nodeDisk } from "#control-plane/store/log/raft/node-disk.ts";
import { encodePeers } from "#control-plane/store/log/raft/peers.ts";
import {
  checkSnapshot,
  readSnapshot,
  streamSnapshot,
  writeSnapshot,
} from "#control-plane/store/log/raft/snapshot-file.ts";
import { receiveSnapshotFile } from "#control-plane/store/log/raft/snapshot-receive.ts";
import { testKeys } from "#control-plane/store/log/raft/testing/keys.ts";
import { entryRecords, openWal } from "#control-plane/store/log/raft/wal.ts";
import { frameSize, readSegment, writeFrame } from "#control-plane/store/log/raft/wal-frame.ts";
import { readWal } from "#control-plane/store/log/raft/wal-read.ts";
import { encodeRecord } from "#control-plane/store/log/raft/wal-record.ts";

const SECRET = "the-secret-of-the-join-token";
const SEGMENT = 4096;
const codeOf = (error: { code: string; message: string }) => `${error.code} ${error.message}`;

describe("encryption at rest", () => {
  let dir: string;
  let own: BoxKey;
  before(async () => {
    own = nodeWrappingKey((await createKeyAndRequest()).keyPem);
  });
  beforeEach(() => {
    dir = fs.mkdtempSync(path.join(os.tmpdir(), "tswarm-sealed-"));
  });
  afterEach(() => fs.rmSync(dir, { recursive: true, force: true }));

  const entry = (index: number, text: string) => ({ term: 1, index, type: "normal", data: Buffer.from(text) }) as const;
  const walDir = () => path.join(dir, "wal");
  const open = (keys: DataKeys, logger: Logger = silentLogger) =>
    openWal({ dir: walDir(), disk: nodeDisk, segmentBytes: SEGMENT, logger, keys }, { raftId: 1, clusterId: "c" });
  const read = (keys: DataKeys) => readWal(nodeDisk, walDir(), silentLogger, "look", keys);
  const segments = () =>
    fs
      .readdirSync(walDir())
      .filter((n) => n.endsWith(".wal"))
      .map((n) => path.join(walDir(), n));
  /** Writes a log of four batches of equal length, and returns the path of its segment. */
  const fourBatches = async (keys: DataKeys): Promise<string> => {
    const { wal } = await open(keys);
    for (let i = 1; i <= 4; i++) {
      wal.append(entryRecords([entry(i, `${SECRET} number ${i}`)]));
      await wal.sync();
    }
    await wal.close();
    return segments()[0]!;
  };

  it("writes log entries, members and snapshots only encrypted", async () => {
    const peers = [{ raftId: 1, nodeId: "node-one", addr: "manager-one.example:2377" }];
    const keys = createKeyFile(nodeDisk, dir, own);
    const options = {
      dir,
      disk: nodeDisk,
      logger: silentLogger,
      segmentBytes: SEGMENT,
      raftId: 1,
      clusterId: "c",
      keys,
    };
    const files = await openMemberFiles({ ...options, initialMembers: { kind: "bootstrap", members: peers } });
    const visible = () => {
      let bytes = 0;
      for (const found of fs.readdirSync(dir, { recursive: true, withFileTypes: true })) {
        if (!found.isFile()) continue;
        const content = fs.readFileSync(path.join(found.parentPath, found.name));
        bytes += content.length;
        for (const text of [SECRET, "node-one", "manager-one"])
          expect(content.includes(text), `${text} in ${found.name}`).to.equal(false);
      }
      expect(bytes).to.be.greaterThan(SEGMENT);
    };
    for (let i = 2; i <= 50; i++) {
      files.wal.append(entryRecords([entry(i, SECRET.repeat(5))]));
      await files.wal.sync();
    }
    visible();
    const meta = { index: 40, term: 1, conf: { voters: [1], learners: [], removed: [] } };
    const state = [Buffer.from(SECRET), Buffer.from(SECRET.repeat(100))];
    await writeSnapshot(nodeDisk, files.snapDir, { clusterId: "c", meta, peers: encodePeers(peers) }, state, keys);
    visible();
    await files.wal.close();
    files.unlock();
    // With the keys, everything can be read.
    const again = await openMemberFiles({ ...options, keys: openKeyFile(nodeDisk, dir, [own]), initialMembers: null });
    expect(again.peers).to.deep.equal(peers);
    expect(again.restart.snapshot).to.deep.equal(meta);
    expect(Buffer.from(again.restart.entries.at(-1)!.data).toString()).to.contain(SECRET);
    await again.wal.close();
    again.unlock();
  });

  it("refuses a wrong key without mistaking the data for a torn write or changing it", async () => {
    const file = await fourBatches(testKeys());
    const before = fs.readFileSync(file);
    const other: DataKeys = { ...testKeys(), get: () => Buffer.alloc(32, 9) };
    expect(await open(other).catch(codeOf))
      .to.contain("internal")
      .and.contain("changed, moved or encrypted with another key");
    const none: DataKeys = { ...testKeys(), get: () => undefined };
    expect(await open(none).catch(codeOf)).to.contain("needs data key 1, which is not in this member's key file");
    expect(fs.readFileSync(file).equals(before)).to.equal(true);
    expect(fs.readdirSync(walDir()).filter((n) => n.endsWith(".torn"))).to.deep.equal([]);
  });

  it("encrypts a write that replaces a torn one with another derived key", async () => {
    // Uses real salts, because those of testKeys repeat.
    const keys = createKeyFile(nodeDisk, dir, own);
    const { wal } = await open(keys);
    wal.append(entryRecords([entry(1, "first")]));
    await wal.sync();
    await wal.close();
    const [file] = segments() as [string];
    const bytes = fs.readFileSync(file);
    const { end } = readSegment(bytes);
    const written = async (text: string): Promise<Buffer> => {
      fs.writeFileSync(file, bytes);
      const { wal: again } = await open(keys);
      again.append(entryRecords([entry(2, text)]));
      await again.sync();
      await again.close();
      const { payloads, places } = readSegment(fs.readFileSync(file));
      const at = places.findIndex((p) => p.at >= end);
      return payloads[at + 1]!;
    };
    const first = await written("x".repeat(300));
    const second = await written("y".repeat(300));
    expect(first.length).to.equal(second.length);
    const xor = first.map((byte, i) => byte ^ second[i]!);
    // With the same key and nonce, the XOR of both ciphertexts would be that of the plaintexts: 300 times "x" ^ "y".
    let longest = 0;
    for (let i = 0, run = 0; i < xor.length; i++) {
      run = i > 0 && xor[i] === xor[i - 1] ? run + 1 : 0;
      longest = Math.max(longest, run);
    }
    expect(longest).to.be.lessThan(10);
  });

  for (const [what, change] of [
    ["two swapped writes", (f: Buffer[]) => [f[0], f[1], f[3], f[2], f[4]]],
    ["a write that was replaced by another", (f: Buffer[]) => [f[0], f[1], f[2], f[2], f[4]]],
    ["a missing write", (f: Buffer[]) => [f[0], f[1], f[3], f[4]]],
  ] as const)
    it(`refuses ${what}`, async () => {
      const file = await fourBatches(testKeys());
      const bytes = fs.readFileSync(file);
      const { places, end } = readSegment(bytes);
      const frames = places.map(({ at }, i) => bytes.subarray(at, places[i + 1]?.at ?? end));
      expect(new Set(frames.slice(1).map((f) => f.length)).size).to.equal(1);
      const changed = Buffer.alloc(bytes.length);
      Buffer.concat(change(frames) as Buffer[]).copy(changed);
      fs.writeFileSync(file, changed);
      // The checksums alone are valid.
      expect(readSegment(changed).tail).to.equal("clean");
      expect(() => read(testKeys())).to.throw("changed, moved or encrypted with another key");
    });

  it("refuses unencrypted records and segments in an encrypted log", async () => {
    const file = await fourBatches(testKeys());
    const bytes = fs.readFileSync(file);
    const forged = encodeRecord(entryRecords([entry(5, "forged")])[0]!);
    writeFrame(bytes, readSegment(bytes).end, forged, 0);
    fs.writeFileSync(file, bytes);
    expect(() => read(testKeys())).to.throw("a record is not encrypted");
    // A whole segment in the old format follows an encrypted one.
    const [first] = segments() as [string];
    fs.writeFileSync(first, bytes.subarray(0, readSegment(bytes).places.at(-1)!.at));
    const { end } = readSegment(fs.readFileSync(first));
    const header = { raftId: 1, clusterId: "c", seq: 2, previousEnd: end, key: null };
    const old = encodeRecord({ kind: "header", header });
    const segment = Buffer.alloc(frameSize(old));
    writeFrame(segment, 0, old, 0);
    fs.writeFileSync(path.join(walDir(), "00000002-0000000000000005.wal"), segment);
    expect(() => read(testKeys())).to.throw("a segment is not encrypted");
  });

  it("reads an unencrypted log of the first version, and encrypts what it appends", async () => {
    fs.cpSync(path.join(import.meta.dirname, "testdata/format-1/member"), dir, { recursive: true });
    const keys = createKeyFile(nodeDisk, dir, own);
    const options = {
      dir,
      disk: nodeDisk,
      logger: silentLogger,
      segmentBytes: SEGMENT,
      raftId: 2,
      clusterId: "cluster1",
    };
    const files = await openMemberFiles({ ...options, keys, initialMembers: null });
    const old = segments();
    expect([...files.wal.keyIds()]).to.deep.equal([]);
    const last = files.restart.entries.at(-1)!.index;
    files.wal.append(entryRecords([{ ...entry(last + 1, SECRET), term: 7 }]));
    await files.wal.sync();
    await files.wal.close();
    files.unlock();
    const fresh = segments().filter((s) => !old.includes(s));
    expect(fresh).to.have.length(1);
    expect(fs.readFileSync(fresh[0]!).includes(SECRET)).to.equal(false);
    const again = await openMemberFiles({ ...options, keys, initialMembers: null });
    expect(Buffer.from(again.restart.entries.at(-1)!.data).toString()).to.equal(SECRET);
    expect(again.restart.entries.length).to.equal(files.restart.entries.length + 1);
    await again.wal.close();
    again.unlock();
  });

  it("starts a new segment for a new data key, and drops the old key when no file needs it", async () => {
    const keys = createKeyFile(nodeDisk, dir, own);
    const snapDir = path.join(dir, "snap");
    fs.mkdirSync(snapDir);
    const snapshot = (index: number) =>
      writeSnapshot(
        nodeDisk,
        snapDir,
        {
          clusterId: "c",
          meta: { index, term: 1, conf: { voters: [1], learners: [], removed: [] } },
          peers: Buffer.alloc(0),
        },
        [Buffer.from(SECRET)],
        keys,
      );
    const { wal } = await open(keys);
    const put = async (index: number) => {
      wal.append(entryRecords([entry(index, SECRET)]));
      await wal.sync();
    };
    const known = () => [1, 2].filter((id) => openKeyFile(nodeDisk, dir, [own]).get(id) !== undefined);
    const drop = () => dropUnneededKeys(nodeDisk, { wal, snapDir, keys }, silentLogger);
    await put(1);
    const first = await snapshot(1);
    keys.rotate(1, own);
    await put(2);
    expect(segments()).to.have.length(2);
    expect(read(keys).entries).to.have.length(2);
    await drop();
    expect(known()).to.deep.equal([1, 2]);
    wal.release(1);
    expect(segments()).to.have.length(1);
    await drop();
    expect(known()).to.deep.equal([1, 2]);
    fs.rmSync(first);
    await snapshot(2);
    await drop();
    expect(known()).to.deep.equal([2]);
    await wal.close();
    expect(read(openKeyFile(nodeDisk, dir, [own])).entries.map((e) => e.index)).to.deep.equal([2]);
  });

  describe("snapshots", () => {
    const meta = { index: 5, term: 2, conf: { voters: [1, 2], learners: [], removed: [] } };
    const header = { clusterId: "c", meta, peers: Buffer.from("peers") };
    const state = ["one ".repeat(200), "two ".repeat(200), "six ".repeat(200)].map((s) => Buffer.from(s));
    const collect = async (pieces: AsyncIterable<Uint8Array>): Promise<Buffer> => {
      const parts: Uint8Array[] = [];
      for await (const piece of pieces) parts.push(piece);
      return Buffer.concat(parts);
    };
    const receiver = testKeys(7, 70);

    it("are sent unencrypted and stored with the receiver's key", async () => {
      const file = await writeSnapshot(nodeDisk, dir, header, state, testKeys());
      const sent = await collect(streamSnapshot(nodeDisk, file, testKeys(), 300));
      expect(sent.subarray(0, 8).toString()).to.equal("TSWSNAP1");
      const pieces = async function* () {
        for (let at = 0; at < sent.length; at += 300) yield sent.subarray(at, at + 300);
      };
      const received = await receiveSnapshotFile(nodeDisk, dir, 2, pieces(), receiver);
      expect(received.header).to.deep.equal(header);
      expect(await collect(readSnapshot(nodeDisk, received.tmp, receiver))).to.deep.equal(Buffer.concat(state));
      expect(fs.readFileSync(received.tmp).includes("two two")).to.equal(false);
      expect(
        await checkSnapshot(nodeDisk, received.tmp, { ...testKeys(), get: () => undefined }).catch(codeOf),
      ).to.contain("needs data key 70");
      // A truncated or modified transfer leaves no file.
      for (const damage of [sent.subarray(0, sent.length - 3), Buffer.from(sent).fill(0, 500, 501)]) {
        const from = async function* () {
          yield damage;
        };
        expect(await receiveSnapshotFile(nodeDisk, dir, 3, from(), receiver).catch(codeOf)).to.contain("internal");
      }
      expect(fs.readdirSync(dir).filter((n) => n.startsWith("from-3"))).to.deep.equal([]);
    });

    it("are refused when pieces are swapped or missing", async () => {
      const file = await writeSnapshot(nodeDisk, dir, header, state, testKeys());
      const bytes = fs.readFileSync(file);
      const pieces: Buffer[] = [];
      for (let at = 8; at < bytes.length; at += 8 + bytes.readUInt32LE(at))
        pieces.push(bytes.subarray(at, at + 8 + bytes.readUInt32LE(at)));
      expect(pieces).to.have.length(2 + state.length + 1);
      const [use, head, one, two, three, end] = pieces as [Buffer, Buffer, Buffer, Buffer, Buffer, Buffer];
      for (const wrong of [
        [use, head, two, one, three, end],
        [use, head, one, two, end],
        [use, head, one, three, end],
        [use, one, head, two, three, end],
      ]) {
        fs.writeFileSync(file, Buffer.concat([bytes.subarray(0, 8), ...wrong]));
        expect(await checkSnapshot(nodeDisk, file, testKeys()).catch(codeOf)).to.contain(
          "changed, moved or encrypted with another key",
        );
      }
    });
  });
});
