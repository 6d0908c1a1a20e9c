import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { silentLogger } from "#base/log.ts";
import { realClock, systemRandom } from "#base/node/system.ts";
import { newUnlockKey } from "#base/unlock-key.ts";
import { finishFolderSwap } from "#control-plane/manager/recovery/folder-swap.ts";
import { INDEX_GAP } from "#control-plane/manager/recovery/only-manager.ts";
import { recoverLog } from "#control-plane/manager/recovery/recover.ts";
import { CLUSTER, context, makeOldManager } from "#control-plane/manager/recovery/testing/old-manager.ts";
import { createState } from "#control-plane/state/state.ts";
import { createKeyFile, openKeyFile, unlockWrappingKey } from "#control-plane/store/log/raft/key-file.ts";
import type { DataKeys } from "#control-plane/store/log/raft/keys.ts";
import { readRaftIdentity } from "#control-plane/store/log/raft/member-files.ts";
import { nodeDisk } from "#control-plane/store/log/raft/node-disk.ts";
import { openRaftLog, type RaftLog } from "#control-plane/store/log/raft/raft-log.ts";
import { testKeys } from "#control-plane/store/log/raft/testing/keys.ts";
import { createReplicatedState } from "#control-plane/store/replicated-state.ts";
import { NodeRole } from "#proto/gen/types.ts";

describe("recovery of a manager whose quorum is lost", () => {
  let dataDir: string;
  let lives = 100;
  beforeEach(() => {
    dataDir = mkdtempSync(join(tmpdir(), "recover-"));
  });
  const opened: RaftLog[] = [];
  afterEach(() => {
    for (const log of opened.splice(0)) log.abandon();
    rmSync(dataDir, { recursive: true, force: true });
  });

  const recover = (nodeId = "n3", keysOf: (dir: string) => DataKeys = () => testKeys(lives)) =>
    recoverLog({
      dataDir,
      clusterId: CLUSTER,
      nodeId,
      advertise: "10.0.0.9:2377",
      logger: silentLogger,
      context: { ...context, now: context.now + ++lives },
      keysOf,
    });

  /** Opens the log as the manager does, and waits until it is the leader. */
  const open = async (keysOf: (dir: string) => DataKeys = () => testKeys(++lives)) => {
    const dir = join(dataDir, "raft");
    const { raftId } = readRaftIdentity(dir)!;
    const replicated = createReplicatedState(createState(), realClock, systemRandom);
    const log = await openRaftLog({
      dir,
      raftId,
      clusterId: CLUSTER,
      initialMembers: null,
      clock: realClock,
      random: systemRandom,
      logger: silentLogger,
      tickMs: 1,
      segmentBytes: 64 << 10,
      keys: keysOf(dir),
      stateMachine: replicated.machine,
      transport: () => ({
        send: () => {},
        sendSnapshot: async () => {},
        setPeers: () => {},
        peerConnected: () => {},
        close: () => {},
      }),
      onFatal: (error) => {
        throw error;
      },
    });
    opened.push(log);
    replicated.attach(log);
    await new Promise<void>((resolve) => log.onStatus((s) => s.isLeader && resolve()));
    await log.readBarrier();
    return { log, replicated };
  };
  const refusal = (work: Promise<unknown>): Promise<TswarmError> =>
    work.then(
      () => expect.fail("was not refused"),
      (error) => TswarmError.from(error),
    );

  for (const [what, snapshotAt] of [
    ["without a snapshot", 0],
    ["with a snapshot in the middle of the log", 6],
    ["with a snapshot at the end of the log", 10],
  ] as const)
    it(`continues as the only manager with the whole state, ${what}`, async () => {
      await makeOldManager(dataDir, { snapshotAt });
      const { without, kept, index } = await recover();
      expect(without).to.have.members(["host-n1", "host-n2"]);
      expect(index).to.equal(10);
      const { log, replicated } = await open();
      const { state } = replicated;
      const status = log.status();
      expect(status.members).to.have.length(1);
      expect(status.members[0]).to.include({ nodeId: "n3", addr: "10.0.0.9:2377", voter: true, leader: true });
      expect(status.term).to.be.greaterThan(7);
      expect(state.cluster()?.caKeyPem.toString()).to.equal("key");
      expect([...state.all("service")].map((s) => s.id)).to.have.members(["committed-id", "acknowledged-id"]);
      expect([...state.all("node")].map((n) => [n.id, n.spec?.role])).to.have.deep.members([
        ["n1", NodeRole.WORKER],
        ["n2", NodeRole.WORKER],
        ["n3", NodeRole.MANAGER],
        ["w1", NodeRole.WORKER],
      ]);
      // Ids of former members are not reused, including those that this log may not know.
      expect(status.raftId).to.equal(1_003);
      expect(await log.addMember("n4", "10.0.0.4:2377")).to.equal(1_004);
      expect([1, 2, 3].map((id) => log.host.isRemoved(id))).to.deep.equal([true, true, true]);
      await replicated.write((tx) => tx.delete("service", "committed-id"));
      // The skipped indexes may be versions that the old cluster committed without this member.
      expect(state.index).to.be.greaterThan(INDEX_GAP);
      await log.stop();
      expect(readRaftIdentity(kept)).to.include({ raftId: 3 });
      expect(existsSync(join(kept, "lock"))).to.equal(false);
    });

  it("can be repeated after a restart", async () => {
    await makeOldManager(dataDir);
    await recover();
    const first = await open();
    await first.log.stop();
    const again = await recover();
    expect(again.without).to.deep.equal([]);
    const { log, replicated } = await open();
    expect(replicated.state.get("service", "acknowledged-id")).not.to.equal(undefined);
    expect(log.status().raftId).to.equal(2_003);
    await log.stop();
  });

  it("keeps a locked manager's files locked with the same unlock key", async () => {
    const unlockKey = unlockWrappingKey(newUnlockKey(systemRandom));
    await makeOldManager(dataDir, {}, (dir) => createKeyFile(nodeDisk, dir, unlockKey));
    const keysOf = (dir: string) => openKeyFile(nodeDisk, dir, [unlockKey]);
    const { kept } = await recover("n3", keysOf);
    for (const dir of [kept, join(dataDir, "raft")]) {
      const others = [unlockWrappingKey(newUnlockKey(systemRandom))];
      expect(() => openKeyFile(nodeDisk, dir, others))
        .to.throw(TswarmError)
        .with.property("code", "forbidden");
    }
    const { log, replicated } = await open(keysOf);
    expect(replicated.state.get("service", "acknowledged-id")).not.to.equal(undefined);
    await log.stop();
  });

  it("refuses a missing, empty, foreign, damaged or used log, and changes nothing", async () => {
    expect((await refusal(recover())).code).to.equal("not_found");
    await makeOldManager(dataDir, { commands: 0 });
    expect((await refusal(recover())).message).to.contain("does not contain it yet");
    rmSync(join(dataDir, "raft"), { recursive: true });
    await makeOldManager(dataDir);
    expect((await refusal(recover("n9"))).message).to.contain("n9 is not a node of this cluster");

    const unlock = nodeDisk.lock(join(dataDir, "raft"));
    expect((await refusal(recover())).message).to.contain("in use");
    unlock();

    const wal = join(dataDir, "raft/wal");
    const file = join(wal, readdirSync(wal)[0]!);
    const bytes = readFileSync(file);
    bytes[bytes.indexOf("command1")]! ^= 1;
    const sealed = bytes.indexOf("command1") < 0;
    if (sealed) bytes[200]! ^= 1;
    writeFileSync(file, bytes);
    expect((await refusal(recover())).message).to.contain("damaged");
    // There is no other folder.
    expect(readdirSync(dataDir)).to.deep.equal(["raft"]);
  });

  it("leaves either the old log or the new one after a crash at any point", async () => {
    await makeOldManager(dataDir);
    await recover();
    const kept = readdirSync(dataDir).find((n) => n.startsWith("raft.before-recover-"))!;
    const at = (name: string) => join(dataDir, name);
    const member = () => readRaftIdentity(at("raft"))?.raftId;
    // Undoes the steps of the replacement, the last one first.
    renameSync(at("raft"), at("raft.next"));
    renameSync(at(kept), at("raft"));
    finishFolderSwap(dataDir);
    expect([member(), readdirSync(dataDir)]).to.deep.equal([3, ["raft"]]);

    mkdirSync(at("raft.part"));
    writeFileSync(at("raft.part/wal"), "half");
    finishFolderSwap(dataDir);
    expect([member(), readdirSync(dataDir)]).to.deep.equal([3, ["raft"]]);

    await recover();
    renameSync(at("raft"), at("raft.next"));
    finishFolderSwap(dataDir);
    expect(member()).to.equal(1_003);
    expect(existsSync(at("raft.next"))).to.equal(false);
    finishFolderSwap(dataDir);
    expect(member()).to.equal(1_003);
  });
});
