import { expect } from "chai";
import { RolloutPhase, ServiceRollout, Volume } from "#proto/gen/control.ts";
import {
  BackupSeries,
  MovePhase,
  NodeAvailability,
  RestorePhase,
  Service,
  Task,
  TaskState,
  UpdateState,
  VolumeMove,
  VolumeRestore,
} from "#proto/gen/types.ts";
import { plain } from "#tsctl/output/plain.ts";
import { FakeCluster, NOW, tsctl } from "#tsctl/testing/fake-cluster.ts";

const waitOf = (change: string, until = 0) => ({ change, service: "db", replicas: ["db.1"], since: NOW, until });

/** A stream of changes in which one object goes through these states. */
const watchOf = ($case: string, values: readonly object[]) =>
  async function* () {
    for (const value of values)
      yield { version: 1, events: [{ action: "update", object: { object: { $case, value } } }] };
  };

const waitsIn = async (line: string, control: object, cluster = new FakeCluster()): Promise<string[]> => {
  const { err, code } = await tsctl(cluster, line.split(" "), { control });
  expect(code, err).to.equal(0);
  return err.split("\n").filter((text) => text.includes("waits for"));
};

describe("commands whose change waits for a replica", () => {
  const ENDLESS = "waits for db.1, which does not serve. The wait has no time limit. See: tsctl status";
  const drained = (drainDeadline = 0) => {
    const cluster = new FakeCluster();
    const node = Object.assign(cluster.nodes[0]!, { drainDeadline });
    node.spec!.availability = NodeAvailability.DRAIN;
    const running = { desiredState: TaskState.TASK_RUNNING, status: { state: TaskState.TASK_RUNNING } };
    const budgetWait = waitOf("drain", NOW + 240_000);
    const task = Task.fromPartial({ id: "t", name: "db.2", serviceId: "db", nodeId: node.id, ...running, budgetWait });
    cluster.putTask(task);
    return { cluster, task };
  };

  it("a drain names each replica once", async () => {
    const { cluster, task } = drained();
    const next = { ...task, budgetWait: { ...task.budgetWait, replicas: ["db.3"] } };
    const watch = watchOf("task", [task, next, { ...task, status: { state: TaskState.TASK_SHUTDOWN } }]);
    expect(await waitsIn("node update --availability drain --wait node-1", { watch }, cluster)).to.eql(
      ["db.1", "db.3"].map(
        (name) =>
          `db.2: the drain waits for ${name}, which does not serve. It goes on anyway in 4 min. See: tsctl status`,
      ),
    );
  });

  it("a list of tasks knows the deadline of the drain, and has no error", async () => {
    const { cluster } = drained(NOW + 30_000);
    expect((await waitsIn("node ps node-1", {}, cluster)).join()).to.match(/^db.2: .*db.1.* in 30 s/);
    const { out, err } = await tsctl(cluster, ["node", "ps", "--format", "json", "node-1"]);
    expect(JSON.parse(out)).to.include({ WaitsFor: "db.1", Error: "" });
    expect(err).to.equal("");
  });

  it("a move names it", async () => {
    const move = VolumeMove.fromPartial({ volumes: ["data"], phase: MovePhase.MOVE_COPYING });
    const control = {
      moveVolume: async () => ({ move }),
      listVolumeMoves: async () => ({ moves: [move] }),
      watch: watchOf("move", [
        { ...move, message: "waits for db.1", budgetWait: waitOf("volume_move") },
        { ...move, phase: MovePhase.MOVE_DONE },
      ]),
    };
    expect(await waitsIn("volume move data --to node-2", control)).to.eql([`volume data: the move ${ENDLESS}`]);
  });

  it("a drain gets only the rest of a deadline that a move has waited for", async () => {
    const [cluster, deadlines] = [new FakeCluster(), []];
    const move = VolumeMove.fromPartial({
      volumes: ["data"],
      phase: MovePhase.MOVE_COPYING,
      budgetWait: waitOf("volume_move"),
    });
    const volumes = [Volume.fromPartial({ name: "data", nodeId: cluster.nodes[0].id })];
    const control = {
      listVolumes: async () => ({ volumes: volumes.splice(0) }),
      moveVolume: async () => ({ move }),
      listVolumeMoves: async () => ({ moves: [move] }),
      updateNode: async ({ drainDeadlineMs }) => deadlines.push(drainDeadlineMs) && { warnings: [] },
    };
    await waitsIn("node update --availability drain --move-volumes --deadline 1m node-1", control, cluster);
    expect(deadlines).to.eql([0]);
  });

  it("a backup names it", async () => {
    const series = BackupSeries.fromPartial({ id: "data/db.2", requested: 1, last: {} });
    const list = async () => ({ backups: [series], restores: [] });
    const watch = watchOf("backup", [
      { ...series, budgetWait: waitOf("backup") },
      { ...series, answered: 1 },
    ]);
    expect(await waitsIn("backup now data", { startBackups: list, listBackups: list, watch })).to.eql([
      "volume data of db.2: the backup waits for db.1, which does not serve. It fails after 30 min, or if a replica stays broken. See: tsctl status",
    ]);
  });

  it("a restore names it", async () => {
    const restore = VolumeRestore.fromPartial({ id: "r", series: "data/db.2", phase: RestorePhase.RESTORE_FETCHING });
    const list = async () => ({ backups: [], restores: [restore], restore, warnings: [] });
    const watch = watchOf("restore", [
      { ...restore, budgetWait: waitOf("restore") },
      { ...restore, phase: RestorePhase.RESTORE_DONE },
    ]);
    const control = { restoreVolume: list, listBackups: list, watch };
    expect(await waitsIn("volume restore --snapshot latest data", control)).to.eql([
      `volume data of db.2: the restore ${ENDLESS}`,
    ]);
  });

  it("a restore names the update that it awaits afterwards", async () => {
    const restore = VolumeRestore.fromPartial({ id: "r", serviceIds: ["db"], phase: RestorePhase.RESTORE_DONE });
    const updateStatus = { state: UpdateState.UPDATE_UPDATING };
    const service = Service.fromPartial({ id: "db", spec: { annotations: { name: "db" } }, updateStatus });
    const list = async () => ({ backups: [], restores: [restore], services: [{ service }] });
    async function* followService() {
      yield ServiceRollout.fromPartial({ phase: RolloutPhase.ROLLOUT_ARRIVED });
    }
    const control = {
      restoreVolume: list,
      listBackups: list,
      listServices: list,
      followService,
      watch: watchOf("restore", [restore]),
    };
    expect(await waitsIn("volume restore --snapshot latest data", control)).to.eql([
      "The command waits for the update of db. See: tsctl service ps db",
    ]);
  });

  it("inspect prints the times as text", () => {
    const time = new Date(NOW).toISOString();
    expect(plain({ downSince: NOW, budgetWait: waitOf("drain", NOW) })).to.nested.include({
      downSince: time,
      "budgetWait.until": time,
    });
  });
});
