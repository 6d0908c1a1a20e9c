import { expect } from "chai";
import { createState } from "#control-plane/state/state.ts";
import { withAddressList } from "#control-plane/state/testing/address-list.ts";
import { commitTo } from "#control-plane/state/testing/commit.ts";
import type { State, Tx } from "#control-plane/state/types.ts";
import {
  Cluster,
  Network,
  Node,
  PortMode,
  RestartCondition,
  Service,
  ServiceMode,
  SharedFile,
  Task,
  TaskState,
  UpdateState,
} from "#proto/gen/types.ts";
import { stableSpecOf } from "#proto/model/revision.ts";
import { CLUSTER_VERSION, PREVIOUS_VERSION } from "#proto/versions.ts";
import { type Commit, migrate } from "./migrate.ts";
import { STEPS } from "./steps.ts";

/** Stores the objects at the time 1000 and migrates them. A second run must write nothing. */
const migrated = async (store: (tx: Tx) => void): Promise<State> => {
  const state = createState();
  commitTo(state, store);
  const commit: Commit = async (operation) => commitTo(state, operation);
  expect(await migrate(state, commit, STEPS)).to.deep.equal([]);
  const { index } = state;
  await migrate(state, commit, STEPS);
  expect(state.index).to.equal(index);
  return state;
};

const migratedCluster = (fields: object): Promise<State> =>
  migrated((tx) => tx.put("cluster", Cluster.fromPartial({ id: "c", ...fields })));

describe("the steps of migrations", () => {
  it("require the previous release, and never lower the version", async () => {
    const versionFrom = async (requiredVersion?: number) =>
      (await migratedCluster({ requiredVersion })).cluster()!.requiredVersion;
    expect(await versionFrom()).to.equal(PREVIOUS_VERSION);
    expect(await versionFrom(18)).to.equal(PREVIOUS_VERSION);
    expect(await versionFrom(CLUSTER_VERSION)).to.equal(CLUSTER_VERSION);
  });

  it("record that an earlier release has had the password of the repository", async () => {
    const isExposed = async (fields: object) => (await migratedCluster(fields)).cluster()!.isBackupPasswordExposed;
    const spec = { backup: { repository: "/backups" } };
    expect(await isExposed({ spec, requiredVersion: PREVIOUS_VERSION })).to.equal(true);
    expect(await isExposed({ spec, requiredVersion: CLUSTER_VERSION })).to.equal(undefined);
    expect(await isExposed({ spec: {}, requiredVersion: PREVIOUS_VERSION })).to.equal(undefined);
  });

  it("turn viewers into users with the same credentials", async () => {
    const viewers = [
      { name: "wall", credential: "a1", createdAt: 5 },
      { name: "card", credential: "b2", hasCertificate: true },
    ];
    const state = await migratedCluster({ viewers });
    expect(state.cluster()!.viewers).to.deep.equal([]);
    expect(state.userByCredential("a1")).to.deep.include({
      spec: { name: "wall", role: "viewer", stacks: [], grants: [] },
      token: { credential: "a1", caDigest: "" },
      hasCertificate: false,
      issuedAt: 5,
      expiresAt: 0,
    });
    expect(state.userByCredential("b2")).to.include({ hasCertificate: true });
  });

  it("give a viewer another name if a user has its own in another case", async () => {
    const viewers = ["Anna", "anna", "anna-2", "bob"].map((name) => ({ name, credential: `of ${name}` }));
    const state = await migratedCluster({ viewers });
    const names = viewers.map(({ credential }) => state.userByCredential(credential)?.spec?.name);
    expect(names).to.deep.equal(["Anna", "anna-2", "anna-2-2", "bob"]);
  });

  it("give nodes their listed addresses, unless they have one or somebody else has it now", async () => {
    const ingress = Network.fromPartial({ id: "i", spec: { ingress: true }, subnets: [{ subnet: "10.0.0.0/29" }] });
    const listed = { a: "10.0.0.4", b: "10.0.0.2", c: "10.0.0.5", removed: "10.0.0.6" };
    const state = await migrated((tx) => {
      tx.put("network", withAddressList(ingress, listed));
      tx.put("node", Node.fromPartial({ id: "a", ingress: { networkId: "i", ipv4: "10.0.0.2" } }));
      for (const id of ["b", "c"]) tx.put("node", Node.fromPartial({ id }));
    });
    const addresses = ["a", "b", "c"].map((id) => state.get("node", id)!.ingress?.ipv4);
    expect(addresses).to.deep.equal(["10.0.0.2", undefined, "10.0.0.5"]);
    expect(state.ingressNetwork()).to.not.have.property("_unknownFields");
  });

  it("drop malformed address pools", async () => {
    const spec = { poolsV4: ["nonsense", "10.9.0.0/16", "fd00::/48"], poolsV6: ["10.0.0.0/8"] };
    expect((await migratedCluster({ spec })).cluster()!.spec).to.deep.include({
      poolsV4: ["10.9.0.0/16"],
      poolsV6: [],
    });
  });

  it("make the previous spec the stable revision of an unfinished update", async () => {
    const stableReplicas = async (state: UpdateState, rotated?: boolean) => {
      const specs = { spec: { replicas: 2, task: { container: {} } }, previousSpec: { replicas: 1 } };
      const service = Service.fromPartial({ id: "s", specVersion: 4, ...specs, rotated, updateStatus: { state } });
      return stableSpecOf((await migrated((tx) => tx.put("service", service))).get("service", "s")!)!.replicas;
    };
    expect(await stableReplicas(UpdateState.UPDATE_UPDATING)).to.equal(1);
    expect(await stableReplicas(UpdateState.UPDATE_PAUSED)).to.equal(1);
    expect(await stableReplicas(UpdateState.UPDATE_PAUSED, true)).to.equal(2);
    expect(await stableReplicas(UpdateState.UPDATE_COMPLETED)).to.equal(2);
  });

  describe("of rollouts", () => {
    const { UPDATE_PAUSED, UPDATE_COMPLETED } = UpdateState;
    const specWith = (id, image = "2") => ({
      task: {
        container: { image, secrets: [{ id, name: "key" }] },
        restart: { condition: RestartCondition.RESTART_NONE },
      },
    });
    const rewritten = async (fields, former?) => {
      const state = await migrated((tx) => {
        tx.put(
          "file",
          SharedFile.fromPartial({ id: "new", spec: { annotations: { name: "key" }, secret: true }, former }),
        );
        tx.put(
          "service",
          Service.fromPartial({
            id: "s",
            specVersion: 4,
            spec: specWith("new"),
            previousSpec: specWith("old", "1"),
            ...fields,
          }),
        );
      });
      return state.get("service", "s");
    };
    const paused = {
      state: UPDATE_PAUSED,
      startedAt: 7,
      message: "failed",
      stable: { specVersion: 3, secretIds: ["old"] },
    };

    it("make a paused update of a secret a paused rotation, and keep the former release", async () => {
      const service = await rewritten({ rotated: true, updateStatus: paused });
      expect(service.rotation).to.deep.nested.include({
        secret: "key",
        "status.state": UPDATE_PAUSED,
        "status.message": "failed",
      });
      expect([service.rotated, stableSpecOf(service), service.previousSpec.task.container.image]).to.eql([
        undefined,
        service.spec,
        "1",
      ]);
    });

    it("keep a value that a deployment has brought a candidate", async () => {
      const service = await rewritten({ rotated: true, updateStatus: paused }, { byService: { s: "old" } });
      const { image, secrets } = stableSpecOf(service).task.container;
      expect([service.rotation, service.updateStatus.state, image, secrets[0].id]).to.eql([
        undefined,
        UPDATE_PAUSED,
        "2",
        "old",
      ]);
    });

    it("keep a rotation paused beside a waiting update", async () => {
      const { rotation } = await rewritten({ interimRotation: { failure: "failed", secret: "key", downSlots: [2] } });
      expect([rotation.status.state, rotation.secret, rotation.downSlots]).to.eql([UPDATE_PAUSED, "key", [2]]);
    });

    it("keep the changes for which a version waits", async () => {
      const awaitedUpdates = { services: ["db", "cache"], rolledBack: ["db"] };
      const service = await rewritten({
        awaitsMigration: true,
        awaitedUpdates,
        abandonedMigrations: { causes: { m: "scale" } },
      });
      expect([service.awaited.pending, service.abandonedMigrations.causes]).to.eql([
        ["cache"],
        { db: "rollback", m: "scale" },
      ]);
    });

    it("let no rolled back migration run again, and remember what a rollback would restore", async () => {
      expect((await rewritten({ completedBefore: true })).skippedVersion).to.equal(4);
      const { updateStatus } = await rewritten({ previousCompleted: true, updateStatus: { state: UPDATE_COMPLETED } });
      expect(updateStatus.stable.isMigration).to.equal(true);
    });
  });

  it("mark the ports that are open although their bridge has a default address", async () => {
    const ports = [
      { mode: PortMode.HOST, target: 80 },
      { mode: PortMode.HOST, target: 81, hostIp: "127.0.0.1" },
    ];
    const bridges = { bound: { "com.docker.network.bridge.host_binding_ipv4": "127.0.0.1" }, plain: {} };
    const state = await migrated((tx) => {
      for (const [id, options] of Object.entries(bridges)) {
        tx.put("network", Network.fromPartial({ id, spec: { driver: "bridge", options } }));
        const spec = { ports, task: { networks: [{ target: id }] } };
        tx.put("service", Service.fromPartial({ id, spec, previousSpec: spec, ports }));
      }
    });
    const bound = state.get("service", "bound")!;
    for (const { ports } of [bound, bound.spec!, bound.previousSpec!])
      expect(ports.map(({ allAddresses }) => allAddresses)).to.deep.equal([true, undefined]);
    expect(state.get("service", "plain")!.meta!.version).to.equal(1);
  });

  it("give tasks the traits of their service, the time since which they run, and the codes of their errors", async () => {
    const status = { state: TaskState.TASK_RUNNING, restartReason: "task: out of memory (exit 137)" };
    const state = await migrated((tx) => {
      const spec = { serviceMode: ServiceMode.REPLICATED_JOB, dependsOn: [{ service: "db" }] };
      tx.put("service", Service.fromPartial({ id: "s", spec }));
      tx.put("task", Task.fromPartial({ id: "t", serviceId: "s", status }));
      tx.put("task", Task.fromPartial({ id: "standalone", status: { state: TaskState.TASK_COMPLETE } }));
    });
    const task = state.get("task", "t")!;
    expect(task).to.deep.include({ serviceTraits: { isJob: true, dependsOn: ["db"] }, runningSince: 1_000 });
    expect(task.status!.restartInfo).to.deep.equal({ code: "out_of_memory", args: { exitCode: "137" } });
    expect(state.get("task", "standalone")!.meta!.version).to.equal(1);
  });

  it("take the arguments of a command out of the error of its task", async () => {
    const line = "mysql --password=secret";
    const status = { error: `failed to create container: executable file \`${line}\` not found in $PATH` };
    const task = Task.fromPartial({ id: "t", spec: { container: { command: [line] } }, status });
    const stored = (await migrated((tx) => tx.put("task", task))).get("task", "t")!.status!;
    expect(stored.errorInfo).to.deep.equal({ code: "program_not_found", args: { program: "mysql …" } });
    expect(JSON.stringify(stored)).to.not.contain("secret");
  });
});
