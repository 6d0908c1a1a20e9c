import { expect } from "chai";
import {
  asksForNewCa,
  clusterFromDocker,
  clusterToDocker,
  initFromDocker,
  joinFromDocker,
  withTaskDefaults,
} from "#engine-api/translate/swarm.ts";
import { Cluster, ServiceSpec } from "#proto/gen/types.ts";

describe("the settings of a swarm", () => {
  const Spec = {
    Name: "shop",
    Labels: { team: "a" },
    Orchestration: { TaskHistoryRetentionLimit: -1 },
    Raft: {
      SnapshotInterval: 5_000,
      KeepOldSnapshots: 2,
      LogEntriesForSlowFollowers: 1_200,
      ElectionTick: 20,
      HeartbeatTick: 2,
    },
    Dispatcher: { HeartbeatPeriod: 2e9 },
    CAConfig: { NodeCertExpiry: 7_200e9, ForceRotate: 3 },
    TaskDefaults: { LogDriver: { Name: "local", Options: { "max-file": "2" } } },
    EncryptionConfig: { AutoLockManagers: true },
  };
  const spec = initFromDocker({ Spec }).spec!;

  it("are read back", () => {
    expect(clusterToDocker(Cluster.fromPartial({ spec })).Spec).to.deep.equal(Spec);
  });

  it("ask for a new CA when ForceRotate changes", () => {
    const asks = (CAConfig: object): boolean => asksForNewCa(spec, clusterFromDocker({ CAConfig }, spec));
    expect([{}, { ForceRotate: 3 }, { ForceRotate: 4 }].map(asks)).to.deep.equal([false, false, true]);
  });

  it("give their log driver to services without one", () => {
    const driverOf = (container: object) =>
      withTaskDefaults(ServiceSpec.fromPartial({ task: { container } }), spec).task!.container!.logging?.driver;
    expect([{}, { logging: { driver: "none" } }].map(driverOf)).to.deep.equal(["local", "none"]);
  });

  it("don't change the log driver of a service that is deployed again", () => {
    const plain = ServiceSpec.fromPartial({ task: { container: {} } });
    for (const before of [plain, withTaskDefaults(plain, spec)])
      expect(withTaskDefaults(plain, spec, before)).to.deep.equal(before);
  });

  it("are refused if they would have no effect", () => {
    expect(() => clusterFromDocker({ CAConfig: { ExternalCAs: [{ URL: "https://ca" }] } })).to.throw("own CA");
    expect(() => clusterFromDocker({ TaskDefaults: { LogDriver: { Name: "x" } } })).to.throw("no log driver");
    expect(() => joinFromDocker({ Availability: "drain" })).to.throw("docker node update");
  });
});
