import { expect } from "chai";
import { removeService } from "#control-plane/operations/services/services.ts";
import { operatedCluster } from "#control-plane/operations/testing/operated-cluster.ts";
import { RecordVolumesRequest } from "#proto/gen/dispatcher.ts";
import { ServiceMode } from "#proto/gen/types.ts";
import { volumesOn } from "#proto/model/data.ts";
import { SHIPPED_CHOSEN_LABEL, SHIPPED_LABEL } from "#proto/model/shipped-files.ts";
import { withImageVolumes } from "./image-volumes.ts";
import { recordVolumes } from "./record-volumes.ts";

let c: ReturnType<typeof operatedCluster>;

const named = (source, target = "/data") => ({ type: "volume", source, target });
const bind = (source, target = "/data") => ({ type: "bind", source, target });
const shipped = (labels, target = "/data") => ({
  ...named("new", target),
  labels: { [SHIPPED_LABEL]: "./data", ...labels },
});
const specOf = (mounts, env = {}) => ({ task: { container: { mounts, env } } });

/** Without a time of use, a command has created the volume. */
const record = (name, usedAt = 0, isOwned = usedAt > 0) => {
  const owners = isOwned ? [{ volume: name, service: "db", slot: 1 }] : [];
  const request = RecordVolumesRequest.fromPartial({ volumes: [{ name, owners, createdAt: 5, usedAt: usedAt || 50 }] });
  c.run((tx) => recordVolumes(tx, "n1", request));
};
const start = (...mounts) => {
  c = operatedCluster(1);
  c.create("db", specOf(mounts));
  c.settle();
  for (const name of c.running("db").flatMap(volumesOn)) record(name, 10);
};
const update =
  (...mounts) =>
  () =>
    c.update("db", specOf(mounts));

describe("a change of the mount at the path of a replica's data", () => {
  for (const [title, [former, next, left, volume]] of Object.entries({
    "another volume": [named("old"), named("new"), "old", "new"],
    "a volume instead of a bind mount": [bind("/srv/db"), named("new"), "bind.srv.db", "new"],
    "a bind mount instead of a volume": [named("old"), bind("/srv/db"), "old", "bind.srv.db"],
    "a volume with templates": [named("old"), named("{{.Service.Name}}-{{.Task.Slot}}"), "old", "db-1"],
    "a volume without a name": [named("old"), named(""), "old", "db.1.data"],
  })) {
    const clone = `tsctl volume clone --from n1 --node n1 ${left} ${volume}`;
    it(`to ${title} is refused until that exists`, () => {
      start(former);
      expect(update(next)).to.throw(clone);
      record(volume);
      update(next)();
    });

    it(`to ${title} is refused after the removal of the service too`, () => {
      start(former);
      c.run((tx) => removeService(tx, c.ctx, { ref: "db" }));
      c.settle();
      expect(() => c.create("db", specOf([next]))).to.throw(clone);
      c.create("db", specOf([former]));
    });
  }

  it("is refused if a new volume hides a subfolder", () => {
    start(named("old"));
    expect(update(named("old"), named("new", "/data/pg"))).to.throw(/hide.*in volume old.*volume create --node n1 new/);
    record("new");
    update(named("old"), named("new", "/data/pg"))();
  });

  it("is refused if a new volume hides a folder that another mount shows too", () => {
    start(bind("/srv/app", "/app"), bind("/srv/app/db", "/app/db"));
    expect(update(bind("/srv/app", "/app"), named("new", "/app/db"))).to.throw("new would begin without them");
    start(named("old"));
    expect(update(named("new"), { ...named("old", "/data/pg"), subpath: "pg" })).to.throw(
      "new would begin without them",
    );
  });

  it("is accepted if the data stays in view, or if the spec says that it is not wanted", () => {
    for (const mounts of [
      [{ ...named("old"), readOnly: true }],
      [{ ...named("old"), sameOnAllNodes: true }],
      [named("old"), named("old", "/too")],
      [{ ...named("old", "//data/."), subpath: "./" }],
      [named("old"), bind("/run/app.sock", "/data/app.sock")],
      [named("old"), named("new", "/database")],
      [named("old"), named("", "/data/node_modules"), { ...bind("/etc/db.conf", "/data/db.conf"), readOnly: true }],
      [{ type: "tmpfs", target: "/data" }],
      [shipped({ [SHIPPED_CHOSEN_LABEL]: "true" })],
      [],
    ]) {
      start(named("old"));
      update(...mounts)();
    }
  });

  const nfs = (path, target = "/data") => ({ ...named("nfs", target), driverOpts: { type: "nfs", device: path } });
  for (const [mount, path, remedy] of [
    [named("old"), "/data", "tsctl volume clone --from n1 --node n1 old db.1.data"],
    [named("old"), "/data/pg", "tsctl volume create --node n1 db.1.data.pg"],
    [nfs(":/db"), "/data", "tswarm.former-mounts=:/db:/data"],
  ])
    it(`is refused if the line of ${mount.source} is deleted, and the image has a VOLUME at ${path}`, () => {
      start(mount);
      const [task] = c.running("db");
      const status = { ...task.status, imageVolumes: { paths: [path] } };
      c.run((tx) => expect(withImageVolumes(tx, { ...task, status }).serviceTraits).to.eql(task.serviceTraits));
      expect(update()).to.throw(remedy);
    });

  it("keeps the replica on its node if its folder becomes a part of another volume", () => {
    for (const [former, next, volume] of [
      [[bind("/srv/db")], [bind("/srv/db"), bind("/srv", "/all")], "bind.srv"],
      [[bind("/srv/db"), bind("/srv", "/all")], [bind("/srv/db")], "bind.srv.db"],
    ]) {
      start(...former);
      c.run((tx) =>
        tx.put("node", { ...tx.get("node", "n1"), id: "n2", meta: undefined, spec: { annotations: { name: "n2" } } }),
      );
      expect(update(...next)).to.throw(`tsctl volume create --node n1 ${volume}`);
      record(volume);
      update(...next)();
    }
  });

  it("lets a server be corrected with which no task has started", () => {
    c = operatedCluster(1);
    c.create("db", { task: { container: { mounts: [nfs(":/typo")] }, placement: { constraints: ["node.id==none"] } } });
    c.settle();
    update(nfs(":/db"))();
  });

  const device = (path, type = "ext4", source = "old") => ({ ...named(source), driverOpts: { type, device: path } });
  const app = bind("/srv/app", "/app");
  for (const [title, [former, next, text]] of Object.entries({
    "the folder above": [[named("old", "/pg/data")], [named("old", "/pg")], "old:/pg/data"],
    "another target": [[named("old")], [named("old", "/dta")], "old:/data"],
    "another target of a bind mount": [[bind("/srv/db")], [bind("/srv/db", "/dta")], "/srv/db:/data"],
    "a subpath": [[named("old")], [{ ...named("old"), subpath: "pg" }], "old:/data"],
    "no subpath": [[{ ...named("old"), subpath: "pg" }], [named("old")], "old/pg:/data"],
    "another device": [[device("/dev/sdb")], [device("/dev/sdc")], "/dev/sdb:/data"],
    "a server": [[named("old")], [device(":/export", "nfs", "new")], "old:/data"],
    "a server under the same name": [[named("old")], [device(":/export", "nfs")], "old:/data"],
    "another export": [[nfs(":/a")], [nfs(":/b")], ":/a:/data"],
    "a volume in place of a server": [[nfs(":/a")], [named("new")], ":/a:/data"],
    "a server in a subfolder": [[named("old")], [named("old"), nfs(":/a", "/data/pg")], "old:/data"],
    "a volume of another path": [[named("old"), named("b", "/b")], [named("b"), named("b", "/b")], "old:/data"],
    "a scratch folder": [[named("old")], [bind("/tmp/db")], "old:/data"],
    "a bind mount in its own subfolder": [[app], [app, bind("/srv/app/db2", "/app/db")], "/srv/app:/app"],
    "a shared folder": [[named("old")], [{ ...bind("/mnt/db"), sameOnAllNodes: true }], "old:/data"],
    "another folder in a bind mount": [[app, bind("/srv/app/db")], [app, bind("/srv/app/db2")], "/srv/app/db:/data"],
  })) {
    const withLabel = (value) => () =>
      c.update("db", { ...specOf(next), annotations: { name: "db", labels: { "tswarm.former-mounts": value } } });

    it(`to ${title} is refused until a label names the former mount, and can be rolled back`, () => {
      start(...former);
      for (const change of [update(...next), withLabel(`x${text}`)])
        expect(change).to.throw(`tswarm.former-mounts=${text}`);
      withLabel(`other:/x, ${text}`)();
      c.settle();
      c.rollBack("db");
    });

    it(`to ${title} is refused after the removal of the service too`, () => {
      start(...former);
      c.run((tx) => removeService(tx, c.ctx, { ref: "db" }));
      c.settle();
      expect(() => c.create("db", specOf(next))).to.throw(`tswarm.former-mounts=${text}`);
    });
  }

  it("is refused after a time in which the replica has only read its files, but not if it has never written them", () => {
    const reading = (mount) => ({ ...mount, readOnly: true });
    for (const mount of [named("old"), bind("/srv/db")]) {
      start(mount);
      for (let i = 0; i < 2; i++) update(reading(mount))();
      expect(update(named("new"))).to.throw("new would begin without them");
      update(mount)();
    }
    c = operatedCluster(1);
    c.create("db", specOf([reading(named("old"))]));
    record("old", 10, false);
    update(reading(named("new")))();
  });

  it("to another device is refused also after a mount without options", () => {
    start(device("/dev/sdb"));
    c.run((tx) => tx.put("volume", { ...tx.get("volume", "n1/old"), hasOptions: true }));
    for (let i = 0; i < 2; i++) update(named("old"))();
    expect(update(device("/dev/sdc"))).to.throw("tswarm.former-mounts=old:/data");
  });

  it("needs no label while the volume does not exist", () => {
    c = operatedCluster(1);
    c.create("db", specOf([named("old")]));
    update(named("old", "/elsewhere"))();
  });

  it("to a shipped folder asks for x-ship, because a volume that exists gets no first files", () => {
    start(named("old"));
    for (const mounts of [[shipped({})], [named("old"), shipped({}, "/data/theme")]])
      expect(update(...mounts)).to.throw(/^(?!.*volume create).*x-ship: copy/s);
  });

  it("is accepted if the path keeps the same files", () => {
    const [inner, outer] = [bind("/srv/app/uploads", "/app/uploads"), bind("/srv/app", "/app")];
    const device = { ...named("app", "/app"), driverOpts: { type: "none", o: "bind", device: "/srv/app" } };
    for (const [former, next] of [
      [inner, outer],
      [outer, inner],
      [outer, device],
      [outer, { ...outer, sameOnAllNodes: true }],
      [named("app", "/app"), device],
      [named("app", "/app"), { ...named("app", "/app/pg"), subpath: "pg" }],
    ]) {
      start(former);
      update(next)();
    }
  });

  it("is refused if the volume exists only where the service can't run", () => {
    start(named("old"));
    record("new");
    const spec = specOf([named("new")]);
    spec.task.placement = { constraints: ["node.id!=n1"] };
    expect(() => c.update("db", spec)).to.throw("new would begin without them");
  });

  it("does not take a global service back to earlier files", () => {
    const global = (source) => ({ ...specOf([named(source)]), serviceMode: ServiceMode.GLOBAL, replicas: 0 });
    c = operatedCluster(1);
    c.create("db", global("old"));
    record("old", 10, false);
    record("new", 20, false);
    c.update("db", global("new"));
    c.settle();
    expect(() => c.rollBack("db")).to.throw("has used volume new after old");
  });

  const switchTo = (env) => {
    start(named("old"));
    record("new");
    c.update("db", specOf([named("new")], env));
    c.settle();
    record("new", 20);
  };

  it("does not return to earlier files, also in a rollback, until the user has chosen", () => {
    switchTo({});
    expect(() => c.rollBack("db")).to.throw(/has used volume new after old.*an update or a deployment/);
    expect(update(named("old"))).to.throw(/^(?!.*volume rm).*has used volume new after old.*former-mounts=new:\/data/);
    const annotations = { name: "db", labels: { "tswarm.former-mounts": "new:/data" } };
    c.update("db", { ...specOf([named("old")]), annotations });
  });

  it("is rolled back if it has failed", () => {
    switchTo({ version: "bad" });
    c.rollBack("db");
    c.settle();
    expect(c.running("db").flatMap(volumesOn)).to.eql(["old"]);
  });
});
