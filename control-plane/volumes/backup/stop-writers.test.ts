import { expect } from "chai";
import { createFile } from "#control-plane/operations/secrets/files.ts";
import { savedCluster, using } from "#control-plane/volumes/testing/saved-cluster.ts";
import { BackupSeries, SharedFileSpec } from "#proto/gen/types.ts";
import { stopWriters } from "./stop-writers.ts";

describe("a backup that stops a task in place, and the rotation of its secret", () => {
  let c: ReturnType<typeof savedCluster>;
  const series = BackupSeries.fromPartial({ id: "data/db.1", volume: "data", nodeId: "n1" });
  const stop = () => c.run((tx) => stopWriters(tx, c.ctx, series));
  const secrets = (tasks) => tasks.map(({ spec }) => `${c.state.get("file", spec.container.secrets[0].id).spec.data}`);
  beforeEach(() => {
    c = savedCluster(1);
    const spec = SharedFileSpec.fromPartial({ annotations: { name: "key" }, secret: true, data: Buffer.from("one") });
    c.run((tx) => createFile(tx, c.ctx, { spec }));
    const container = { ...using(["data"]).task.container, secrets: [{ name: "key", target: "key", mode: 0o400 }] };
    c.create("db", { task: { container } });
    c.settle();
    c.report("n1", { data: "db.1" });
  });

  it("stops nothing if the rotation has begun first", () => {
    c.rotate("key", "two");
    c.cluster.control();
    expect(stop()).to.equal(undefined);
  });

  it("replaces the stopped task if the backup has begun first", () => {
    expect(stop()).to.have.length(1);
    c.rotate("key", "two");
    c.cluster.control();
    expect(secrets(c.live("db"))).to.eql(["two"]);
    c.run((tx) => tx.put("backup", { ...tx.get("backup", series.id), holdsTasks: false }));
    c.settle();
    expect(secrets(c.running("db"))).to.eql(["two"]);
  });
});
