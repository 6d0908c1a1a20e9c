// Compatibility with other versions. During an upgrade, managers of two versions exchange messages, and the new version
// starts from the folder of the old one. testdata/format-1 holds encoded messages and a member's folder from the first
// version.
import { cpSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as grpc from "@grpc/grpc-js";
import { expect } from "chai";
import { silentLogger } from "#base/log.ts";
import { decodeFrame, encodeFrame } from "#control-plane/store/log/raft/frame-codec.ts";
import { openMemberFiles } from "#control-plane/store/log/raft/member-files.ts";
import { decodeMessage, encodeMessage } from "#control-plane/store/log/raft/message-codec.ts";
import { nodeDisk } from "#control-plane/store/log/raft/node-disk.ts";
import { raftServiceDefinition, raftServiceHandlers } from "#control-plane/store/log/raft/raft-service.ts";
import { checkSnapshot, readSnapshot } from "#control-plane/store/log/raft/snapshot-file.ts";
import { allowAll } from "#control-plane/store/log/raft/testing/authority.ts";
import { testKeys } from "#control-plane/store/log/raft/testing/keys.ts";
import { memoryDisk } from "#control-plane/store/log/raft/testing/memory-disk.ts";
import type { TransportHost } from "#control-plane/store/log/raft/transport.ts";
import { decodeRecord } from "#control-plane/store/log/raft/wal-record.ts";
import { describeEntry, describeMessage } from "#control-plane/store/log/raft-algorithm/testing/describe.ts";
import type { Message } from "#control-plane/store/log/raft-algorithm/types.ts";

const testdata = join(import.meta.dirname, "testdata/format-1");
const stateData = join(import.meta.dirname, "../../../state/testdata/format-1");
const lines = (file: string) => readFileSync(file, "utf8").trim().split("\n");

describe("raft host, data of the first version", () => {
  for (const line of lines(join(testdata, "messages.txt"))) {
    const [hex, ...text] = line.split(" ");
    it(`decodes and encodes the message ${text[1]}`, () => {
      const message = decodeMessage(Buffer.from(hex!, "hex"));
      expect(describeMessage(message)).to.equal(text.join(" "));
      // An older manager must be able to decode what this one sends.
      expect(encodeMessage(message).toString("hex")).to.equal(hex);
    });
  }

  it("decodes and encodes a frame", () => {
    const [hex] = lines(join(testdata, "frame.txt"));
    const frame = decodeFrame(Buffer.from(hex!, "hex"));
    expect({ ...frame, messages: frame.messages.map((m) => m.length) }).to.deep.equal({
      clusterId: "cluster1",
      from: 1,
      to: 300,
      messages: [1, 300],
    });
    expect(encodeFrame(frame).toString("hex")).to.equal(hex);
  });

  describe("a member's folder", () => {
    let dir: string;
    beforeEach(() => {
      dir = mkdtempSync(join(tmpdir(), "tswarm-format-"));
      cpSync(join(testdata, "member"), dir, { recursive: true });
    });
    afterEach(() => rmSync(dir, { recursive: true, force: true }));
    let lives = 0;
    const open = () =>
      openMemberFiles({
        dir,
        disk: nodeDisk,
        logger: silentLogger,
        segmentBytes: 2048,
        raftId: 2,
        clusterId: "cluster1",
        initialMembers: null,
        keys: testKeys(++lives),
      });

    it("yields log, snapshot, members and hard state each time it is opened", async () => {
      const commands = new Map(
        lines(join(stateData, "commands.txt")).map((line) => [Number(line.split(" ")[0]), line.split(" ")[2]!]),
      );
      for (let time = 1; time <= 2; time++) {
        const files = await open();
        const { hardState, snapshot, entries } = files.restart;
        expect(files.peers.map((p) => `${p.raftId} ${p.nodeId} ${p.addr}`)).to.deep.equal(
          [1, 2, 3].map((id) => `${id} n${id} 192.0.2.${id}:4242`),
        );
        expect(hardState).to.deep.equal({ term: 7, vote: 1, commit: 27 });
        expect(snapshot).to.deep.equal({ index: 19, term: 5, conf: { voters: [1, 2, 3], learners: [], removed: [] } });
        expect(entries.map((e) => e.index)).to.deep.equal([20, 21, 22, 23, 24, 25, 26, 27, 28]);
        for (const { index, data } of entries.slice(0, -1))
          expect(Buffer.from(data).toString("hex"), `entry ${index}`).to.equal(commands.get(index));
        expect(describeEntry(entries.at(-1)!)).to.equal("7/28 add-learner 1099511627776");
        const chunks: Buffer[] = [];
        for await (const chunk of readSnapshot(nodeDisk, files.snapshot!.file, testKeys())) chunks.push(chunk);
        expect(Buffer.concat(chunks).equals(readFileSync(join(stateData, "snapshot.bin")))).to.equal(true);
        await files.wal.close();
        files.unlock();
      }
    });

    it("yields the whole log when both snapshots are missing", async () => {
      rmSync(join(dir, "snap"), { recursive: true });
      const files = await open().catch((error) => error);
      // The log refers to a snapshot, but it still has all entries since the first one, so nothing is lost.
      expect(files.restart.entries.map((e: { index: number }) => e.index)).to.deep.equal(
        Array.from({ length: 28 }, (_, i) => i + 1),
      );
      await files.wal.close();
      files.unlock();
    });
  });
});

describe("raft host, data of a newer version", () => {
  const refusal = async (run: () => unknown): Promise<void> => {
    const error = await Promise.resolve()
      .then(run)
      .then(
        () => new Error("it was accepted"),
        (e) => e,
      );
    expect(error).to.have.property("code", "unsupported");
    expect(error.message).to.match(/newer version.*upgrade this manager/);
  };

  it("refuses log and snapshot with the advice to upgrade", async () => {
    await refusal(() => decodeRecord(Buffer.from([1, 3, 1, 0, 1, 0])));
    const snapshot = memoryDisk(new Map([["/a.snap", Buffer.from("TSWSNAP3 and what nobody knows yet")]]));
    await refusal(() => checkSnapshot(snapshot, "/a.snap", testKeys()));
  });

  it("does not treat a newer snapshot as damaged and start from an older one", async () => {
    const disk = memoryDisk();
    const options = {
      dir: "/m",
      disk,
      logger: silentLogger,
      segmentBytes: 2048,
      raftId: 1,
      clusterId: "c",
      keys: testKeys(),
    };
    const members = [{ raftId: 1, nodeId: "n1", addr: "a:1" }];
    const files = await openMemberFiles({ ...options, initialMembers: { kind: "bootstrap", members } });
    await files.wal.close();
    const file = disk.open("/m/snap/0000000000000001-00000001.snap", "create");
    file.write(Buffer.from("TSWSNAP3 and what nobody knows yet"), 0);
    await refusal(() => openMemberFiles({ ...options, keys: testKeys(2), initialMembers: null }));
  });
});

describe("raft host, messages of a newer version", () => {
  it("skips messages of unknown kinds and accepts the rest of the frame", async () => {
    const received: Message[] = [];
    const server = new grpc.Server();
    const nothing = () => {};
    const host: TransportHost = {
      raftId: 2,
      clusterId: "c",
      isRemoved: () => false,
      peers: () => [],
      addMember: async () => 1,
      unreachable: nothing,
      introduce: nothing,
      peerConnected: nothing,
      peerLost: nothing,
      removedByOthers: nothing,
      receive: (messages: readonly Message[]) => received.push(...messages),
      beginSnapshot: () => ({ offset: 0, receive: async () => {} }),
    };
    server.addService(raftServiceDefinition, raftServiceHandlers(host, allowAll));
    const port = await new Promise<number>((resolve, reject) =>
      server.bindAsync("127.0.0.1:0", grpc.ServerCredentials.createInsecure(), (e, p) => (e ? reject(e) : resolve(p))),
    );
    const client = new grpc.Client(`127.0.0.1:${port}`, grpc.credentials.createInsecure());
    const raw = (bytes: Buffer) => bytes;
    try {
      const call = client.makeBidiStreamRequest(raftServiceDefinition.messages.path, raw, raw);
      const ended = new Promise<Error | undefined>((resolve) => call.on("end", resolve).on("error", resolve).resume());
      const [known] = lines(join(testdata, "messages.txt")).map((line) => Buffer.from(line.split(" ")[0]!, "hex"));
      call.write(encodeFrame({ clusterId: "c", from: 1, to: 2, messages: [Buffer.from([200, 1, 2]), known!] }));
      call.end();
      expect(await ended).to.equal(undefined);
      expect(received.map((m) => m.kind)).to.deep.equal(["append"]);
    } finally {
      client.close();
      server.forceShutdown();
    }
  });
});
