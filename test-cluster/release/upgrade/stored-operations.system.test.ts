// A new leader takes over the operations that 0.3.0 has begun (record-operations.ts).

import { createReadStream, mkdirSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { fetchState } from "#control-plane/manager/recovery/repository.ts";
import { repositoryOf } from "#control-plane/operations/cluster/backup-settings.ts";
import { orchestrate } from "#control-plane/orchestrator/orchestrate.ts";
import type { ReadTx, State } from "#control-plane/state/types.ts";
import { stateOf } from "#control-plane/store/backup-file/contents.ts";
import { decodeBackup, openBackup } from "#control-plane/store/backup-file/format.ts";
import { restoreVolume } from "#node-agent/storage/volumes/backup/restore.ts";
import { createDiskRoom, freeBytesIn } from "#node-agent/storage/volumes/room.ts";
import { AgentRestoreRequest } from "#proto/gen/dispatcher.ts";
import { MovePhase, UpdateState } from "#proto/gen/types.ts";
import { byAge, changedAt, isLeaving, isLive, isRunning, isUnplaced } from "#proto/model/task.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";
import { knownPart } from "#test-cluster/release/upgrade/open-sample.ts";
import { type Printed, RESTIC_SECRET, samplePath } from "#test-cluster/release/upgrade/sample.ts";
import { plain } from "#tsctl/output/plain.ts";

const serviceIn = (tx: ReadTx, name: string) => {
  const service = tx.serviceByName(name)!;
  return { service, tasks: tx.tasksOfService(service.id).toSorted(byAge) };
};

describe("stored operations of 0.3.0", function () {
  this.timeout(60_000);
  let dir: string;
  let printed: Printed;
  let state: State;
  const open = async (file: string): Promise<State> =>
    stateOf(openBackup(await decodeBackup(createReadStream(join(dir, file))), printed.unlockKey));

  before(async () => {
    dir = mkdtempSync(join(tmpdir(), "tswarm-sample-"));
    run("tar", ["--extract", "--file", samplePath("release-0.3.0"), "--directory", dir]);
    printed = JSON.parse(readFileSync(join(dir, "printed.json"), "utf8"));
    state = await open("backup");
  });
  after(() => rmSync(dir, { recursive: true, force: true }));

  /** The orchestrator may only fill in fields that 0.3.0 lacks. The timers of the sample end after an hour. */
  const expectUnchanged = (name: string): void => {
    const recordedAt = Math.max(...state.all("task").map(changedAt));
    const stored = JSON.parse(JSON.stringify(plain(serviceIn(state, name))));
    for (const minutes of [0, 1, 30]) {
      const tx = state.begin();
      let created = 0;
      orchestrate(tx, { now: recordedAt + minutes * 60_000, newId: () => `new${created++}` }, "all");
      expect(knownPart(plain(serviceIn(tx, name)), stored), `after ${minutes} minutes`).to.deep.equal(stored);
    }
  };

  it("leaves a running canary as it is", () => {
    const { service, tasks } = serviceIn(state, "tried");
    expect(service.updateStatus!.state).to.equal(UpdateState.UPDATE_UPDATING);
    expect(tasks.filter(isRunning).map(({ isCanary }) => Boolean(isCanary))).to.deep.equal([true, false, false]);
    expectUnchanged("tried");
  });

  for (const [name, cause, running] of [
    ["failing", "a failed task", 1],
    ["blocked", "a lack of room", 2],
  ] as const)
    it(`leaves an update paused after ${cause}`, () => {
      const { service, tasks } = serviceIn(state, name);
      expect(service.updateStatus!.state).to.equal(UpdateState.UPDATE_PAUSED);
      expect(tasks.filter(isRunning)).to.have.length(running);
      expectUnchanged(name);
    });

  it("leaves the tasks of a volume move as they are", () => {
    expect([...state.all("move")].map(({ phase }) => phase)).to.deep.equal([MovePhase.MOVE_STOPPING]);
    const [next, old] = serviceIn(state, "db").tasks;
    expect([isLeaving(old!), isLive(next!), isUnplaced(next!)]).to.deep.equal([true, true, true]);
    expectUnchanged("db");
  });

  it("gets the users and the volume back from the repository", async () => {
    const given = { url: join(dir, "repository"), secret: RESTIC_SECRET, snapshot: "" };
    const prepare = await fetchState(given, join(dir, "state"));
    const tx = (await open("state")).begin();
    prepare(tx, { now: 1, newId: () => "restore1" });
    expect([...tx.all("user")].map(({ spec }) => spec!.name)).to.have.members(["ci", "sam"]);
    const restore = tx.get("restore", "restore1")!;
    const request = AgentRestoreRequest.fromPartial({
      ...restore,
      restoreId: restore.id,
      repository: repositoryOf(tx),
    });
    const node = {
      dir: join(dir, "volumes"),
      claimRoom: createDiskRoom(() => freeBytesIn(dir)),
      untilUnused: async () => {},
      onChange() {},
    };
    mkdirSync(node.dir);
    await restoreVolume(node, request, { signal: new AbortController().signal, untilAllowed: async () => {} });
    expect(readFileSync(join(node.dir, "rows/_data/file"), "utf8")).to.equal("kept\n");
  });
});
