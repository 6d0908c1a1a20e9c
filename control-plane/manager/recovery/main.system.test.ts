// Runs the recovery process as the agent does, and kills it at various points.
import { spawn } from "node:child_process";
import { existsSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect } from "chai";
import { silentLogger } from "#base/log.ts";
import { loadIdentity, type NodeIdentity, saveIdentity } from "#base/node/identity-files.ts";
import { createCa, createKeyAndRequest, issueCertificate } from "#base/node/x509.ts";
import { finishFolderSwap } from "#control-plane/manager/recovery/folder-swap.ts";
import { replay } from "#control-plane/manager/recovery/replay.ts";
import { CLUSTER, makeOldManager } from "#control-plane/manager/recovery/testing/old-manager.ts";
import { openMemberFiles, readRaftIdentity } from "#control-plane/store/log/raft/member-files.ts";
import { nodeDisk } from "#control-plane/store/log/raft/node-disk.ts";
import { openMemberKeys } from "#control-plane/store/member-keys.ts";

const ENTRY = fileURLToPath(import.meta.resolve("#control-plane/manager/recovery/main.ts"));

describe("recovery process", () => {
  let dir: string;
  let identity: NodeIdentity;
  before(async () => {
    const ca = await createCa(Date.now());
    const { keyPem, csrPem } = await createKeyAndRequest();
    const subject = { nodeId: "n3", clusterId: CLUSTER, role: "manager" as const };
    const certificatePem = await issueCertificate(ca, csrPem, subject, Date.now(), 3_600_000);
    identity = { keyPem, certificatePem, caPem: ca.certificatePem };
  });
  beforeEach(async () => {
    dir = mkdtempSync(join(tmpdir(), "recovery-"));
    saveIdentity(join(dir, "identity"), identity);
    await makeOldManager(dataDir(), { snapshotAt: 6 }, (raft) => openMemberKeys(raft, identity));
  });
  afterEach(() => rmSync(dir, { recursive: true, force: true }));
  const dataDir = () => join(dir, "manager");

  /** Runs the process and returns its output. Kills it as soon as `killWhen` returns true. */
  const run = async (request: object, killWhen = () => false): Promise<string> => {
    const child = spawn(process.execPath, [...process.execArgv, ENTRY], { stdio: ["pipe", "pipe", "ignore"] });
    let output = "";
    let killed = false;
    let ended = false;
    child.stdout.on("data", (data: Buffer) => {
      output += data.toString();
    });
    const closed = new Promise<void>((resolve) => child.once("close", () => resolve()));
    void closed.then(() => {
      ended = true;
    });
    child.stdin.end(
      JSON.stringify({
        dataDir: dataDir(),
        identityDir: join(dir, "identity"),
        advertise: "a:1",
        unlockKey: "",
        ...request,
      }),
    );
    while (!ended && !killed) {
      if (killWhen()) {
        killed = true;
        child.kill("SIGKILL");
      }
      await new Promise((resolve) => setImmediate(resolve));
    }
    await closed;
    return output;
  };
  /** Reads the live log and returns its raft id and services. */
  const member = async () => {
    finishFolderSwap(dataDir());
    const raft = join(dataDir(), "raft");
    const { raftId } = readRaftIdentity(raft)!;
    const keys = openMemberKeys(raft, loadIdentity(join(dir, "identity"))!);
    const files = await openMemberFiles({
      dir: raft,
      disk: nodeDisk,
      logger: silentLogger,
      segmentBytes: 64 << 10,
      raftId,
      clusterId: CLUSTER,
      keys,
      initialMembers: null,
    });
    const { state } = await replay(nodeDisk, files);
    await files.wal.close();
    files.unlock();
    return { raftId, services: [...state.all("service")].map((s) => s.id) };
  };

  it("recovers the log and reports the result as one line of JSON", async () => {
    const { done } = JSON.parse(await run({ kind: "recover" }));
    expect(done.index).to.equal(10);
    expect(done.without).to.have.members(["host-n1", "host-n2"]);
    expect(existsSync(done.kept)).to.equal(true);
    expect(await member()).to.deep.equal({ raftId: 1_003, services: ["committed-id", "acknowledged-id"] });
  });

  it("reports why it failed", async () => {
    rmSync(join(dataDir(), "raft"), { recursive: true });
    const { failed } = JSON.parse(await run({ kind: "recover" }));
    expect(failed.code).to.equal("not_found");
  });

  const has = (...path: string[]) => existsSync(join(dataDir(), ...path));
  const snapshots = (): string[] => {
    try {
      return readdirSync(join(dataDir(), "raft.part", "snap"));
    } catch {
      // The folder does not exist yet, or was just renamed.
      return [];
    }
  };
  for (const [what, when] of [
    ["after it wrote the snapshot", () => snapshots().some((name) => name.endsWith(".snap"))],
    ["after it created the log", () => has("raft.part", "wal")],
    ["before it replaced the old folder", () => has("raft.next")],
  ] as const)
    it(`leaves either the old log or the new one, complete, when killed ${what}`, async () => {
      await run({ kind: "recover" }, () => when());
      const { raftId, services } = await member();
      expect(raftId).to.be.oneOf([3, 1_003]);
      expect(services).to.deep.equal(["committed-id", "acknowledged-id"]);
    });
});
