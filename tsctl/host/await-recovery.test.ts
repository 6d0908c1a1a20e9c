import { expect } from "chai";
import { RolloutPhase, ServiceRollout } from "#proto/gen/control.ts";
import { BackupSeries, RestorePhase, Service, VolumeRestore } from "#proto/gen/types.ts";
import { FakeCluster, tsctl } from "#tsctl/testing/fake-cluster.ts";

const STATE_AT = Date.parse("2027-01-03T15:00Z");

const recover = (snapshotAt: number) => {
  const recovery = { state: { id: "aaaa", at: STATE_AT } };
  const about = { id: "r", series: "data/db.1", nodeId: "n", snapshot: "bbbb", snapshotAt, isRecovery: true };
  const list = async () => ({
    backups: [BackupSeries.fromPartial({ id: "cluster", repository: "/repo", recovery })],
    restores: [VolumeRestore.fromPartial({ ...about, phase: RestorePhase.RESTORE_DONE })],
    services: [{ service: Service.fromPartial({ id: "db", spec: { annotations: { name: "db" } } }) }],
    losses: [],
    clients: [],
  });
  async function* watch() {
    yield { version: 1, events: [] };
  }
  async function* followService() {
    yield ServiceRollout.fromPartial({ phase: RolloutPhase.ROLLOUT_ARRIVED });
  }
  return tsctl(new FakeCluster(), "cluster restore --wait --repository /repo --secret-file /env".split(" "), {
    files: { "/env": "RESTIC_PASSWORD=x" },
    local: { restore: async () => ({ nodeId: "n", clusterId: "c", advertiseAddr: "192.0.2.1:2377" }) },
    control: { listBackups: list, listServices: list, listVpnClients: list, watch, followService },
  });
};

describe("a recovery", () => {
  it("names its snapshots before it waits", async () => {
    const { out, err, code } = await recover(STATE_AT);
    expect(code, err).to.equal(0);
    expect(out).to.match(/aaaa of 2027-01-03T15:00:00Z.*bbbb of 2027.*Waiting for the nodes/s);
    expect(out).not.to.include("older");
  });

  it("says what to check if the state is older than a volume", async () => {
    expect((await recover(STATE_AT + 1_200_000)).out).to.match(/older than.*secret rotate.*The services run/s);
  });
});
