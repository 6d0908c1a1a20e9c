import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { ResticError } from "#base/linux/restic-process.ts";
import { ResticMessages } from "#base/restic-messages.ts";
import { noteBackupSettings, sealsWithUnlockKey } from "#control-plane/operations/cluster/backup-settings.ts";
import { updateCluster } from "#control-plane/operations/cluster/cluster.ts";
import { createFile } from "#control-plane/operations/secrets/files.ts";
import { RestoreVolumeRequest } from "#proto/gen/control.ts";
import { BackupSnapshot, NodeRole, SharedFileSpec } from "#proto/gen/types.ts";
import { CLUSTER_VERSION, PREVIOUS_VERSION } from "#proto/versions.ts";
import { beginRestore } from "./restore/begin.ts";
import { requestBackups, updateSeries } from "./series.ts";
import { savedCluster, using } from "./testing/saved-cluster.ts";
import { workingLeader } from "./testing/working-leader.ts";

describe("the password in the requests to a node", () => {
  let c: ReturnType<typeof savedCluster>;
  let leader: ReturnType<typeof workingLeader>;
  let keys: number;
  const series = () => c.state.get("backup", "data/db.1");
  const backUp = () => {
    c.run((tx) => requestBackups(tx, c.ctx.now, ["data"]));
    return leader.pass(2);
  };
  const restore = () => {
    const owners = [{ volume: "data", service: "db", slot: 1 }];
    const snapshot = BackupSnapshot.fromPartial({ id: "aaaa1111", volume: "data", series: "data/db.1", owners });
    const request = RestoreVolumeRequest.fromPartial({ name: "data", snapshot: "aaaa" });
    c.run((tx) => beginRestore(tx, c.ctx, request, [snapshot]));
    return leader.pass(5);
  };
  const setRole = (role) => c.changeNode("n1", (node) => ({ ...node, spec: { ...node.spec, role } }));

  beforeEach(() => {
    c = savedCluster(1);
    c.configure({ keepsAll: true });
    setRole(NodeRole.WORKER);
    c.report("n1", { data: "db.1" });
    c.create("db", using(["data"]));
    c.settle();
    leader = workingLeader(c);
    keys = 0;
    leader.agents.ensureKey = async ({ url }) => ({ url, variables: { RESTIC_PASSWORD: `key ${++keys}` } });
  });

  it("is that of the workers' key, which is made once", async () => {
    await backUp();
    await restore();
    expect(leader.agents.passwords).to.deep.equal(["key 1", "key 1"]);
  });

  it("is the user's only for a manager", async () => {
    setRole(NodeRole.MANAGER);
    await backUp();
    setRole(NodeRole.WORKER);
    await backUp();
    expect(leader.agents.passwords).to.deep.equal(["x", "key 1"]);
  });

  it("follows the secret", async () => {
    await backUp();
    c.rotate("restic", "RESTIC_PASSWORD=x\nAWS_PROFILE=other");
    await backUp();
    expect(leader.agents.passwords).to.deep.equal(["key 1", "key 2"]);
  });

  it("is not replaced by the user's if the key can't be made", async () => {
    const { ensureKey } = leader.agents;
    leader.agents.ensureKey = () => Promise.reject(new TswarmError("conflict", "read-only"));
    await backUp();
    expect(series().failure.reason).to.equal("read-only");
    await restore();
    expect([...c.state.all("restore")][0].message).to.include("read-only");
    expect(leader.agents.requests).to.deep.equal([]);
    leader.agents.ensureKey = ensureKey;
    await backUp();
    expect(leader.agents.passwords).to.deep.equal(["key 1"]);
  });

  it("is made again within the same request if its key was removed", async () => {
    const messages = new ResticMessages({});
    messages.add("Fatal: wrong password or no key found");
    leader.agents.upload = async () => {
      if (keys === 1) throw new ResticError(messages);
    };
    await backUp();
    await leader.pass(10);
    expect(leader.agents.passwords).to.deep.equal(["key 1", "key 2"]);
    expect(series().last.id).to.equal("0123abcd");
  });
});

describe("a rotation of the repository's secret", () => {
  const exposed = (requiredVersion: number) => {
    const c = savedCluster(1);
    c.run((tx) => {
      tx.put("cluster", { ...tx.cluster(), unlockKey: "key", isBackupPasswordExposed: true, requiredVersion });
      updateSeries(tx, c.ctx.now, () => false);
    });
    return c;
  };

  it("saves the state and retires the former password, if it brings another one", () => {
    const c = exposed(CLUSTER_VERSION);
    const outcome = (secret) => {
      const { warnings } = c.rotate("restic", secret);
      const isWarned = warnings.join().includes("--former-secret-file");
      return [c.state.get("backup", "cluster").requested, isWarned, sealsWithUnlockKey(c.state)];
    };
    expect(outcome("RESTIC_PASSWORD=x\nAWS_PROFILE=other")).to.deep.equal([0, false, true]);
    expect(outcome("RESTIC_PASSWORD=y")).to.deep.equal([1, true, false]);
  });

  it("retires nothing while a manager of the previous release may lead", () => {
    const c = exposed(PREVIOUS_VERSION);
    const { warnings } = c.rotate("restic", "RESTIC_PASSWORD=y");
    expect(sealsWithUnlockKey(c.state)).to.equal(true);
    expect(warnings.join()).to.contain("Change it again").and.not.to.contain("saved with the new password");
  });

  it("is the same as a change to a secret with another password", () => {
    const c = exposed(CLUSTER_VERSION);
    const outcome = (name: string, text: string) => {
      const file = SharedFileSpec.fromPartial({ annotations: { name }, secret: true, data: Buffer.from(text) });
      c.run((tx) => createFile(tx, c.ctx, { spec: file }));
      const { spec, meta } = c.state.cluster();
      const changed = {
        ...spec,
        heartbeatMs: 5_000,
        certValidityMs: 86_400_000,
        backup: { ...spec.backup, secret: name },
      };
      c.run((tx) => {
        updateCluster(tx, c.ctx, { version: meta.version, spec: changed, freshKey: "" });
        noteBackupSettings(tx, spec.backup);
      });
      return [c.state.get("backup", "cluster").requested, sealsWithUnlockKey(c.state)];
    };
    expect(outcome("same", "RESTIC_PASSWORD=x")).to.deep.equal([0, true]);
    expect(outcome("other", "RESTIC_PASSWORD=y")).to.deep.equal([1, false]);
  });
});
