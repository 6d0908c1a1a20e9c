import { expect } from "chai";
import { finish } from "#base/testing/finish-steps.ts";
import { createService, removeService } from "#control-plane/operations/services/services.ts";
import { operatedCluster } from "#control-plane/operations/testing/operated-cluster.ts";
import { recordVolumes } from "#control-plane/operations/volumes/record-volumes.ts";
import { RecordVolumesRequest } from "#proto/gen/dispatcher.ts";
import { dataNameOfService } from "#proto/model/data.ts";
import { STACK_LABEL } from "#proto/model/object-names.ts";
import { followRenames, followSingleRename } from "./renamed-services.ts";
import { deployStack, removeStack } from "./stacks.ts";

let c: ReturnType<typeof operatedCluster>;

const specOf = (name, { labels = {}, ...container } = {}) =>
  c.specOf(name, { annotations: { name, labels: { [STACK_LABEL]: "s", ...labels } }, task: { container } });
const dataOf = (name) => ({ labels: { "tswarm.data-of": name } });
const dataName = (name) => dataNameOfService(c.service(name));

/** As Docker's client does. */
const create = (name, settings, deployedWith = []) =>
  c.run((tx) =>
    followSingleRename(tx, c.ctx, createService(tx, c.ctx, { spec: specOf(name, settings) }), deployedWith),
  );
const deploy = (services, prune = true) =>
  c.run((tx) => {
    finish(deployStack(tx, c.ctx, { name: "s", networks: [], services, prune }));
    const written = services.map(({ annotations }) => tx.serviceByName(annotations.name));
    followRenames(c.state, tx, "s", written);
  });
const remove = (ref) => c.run((tx) => removeService(tx, c.ctx, { ref }));
const removeAll = () => {
  c.run((tx) => finish(removeStack(tx, c.ctx, { name: "s" })));
  c.settle();
};

/** Records what a node reports about a replica whose image has a VOLUME. */
const giveData = (service) => {
  const name = `${service}.1.data`;
  c.run((tx) => tx.put("service", { ...c.service(service), data: { name: "", imageVolumes: ["/data"] } }));
  const volumes = [{ name, stack: "s", createdAt: 5, usedAt: 9, owners: [{ volume: name, service, slot: 1 }] }];
  c.run((tx) => recordVolumes(tx, "n1", RecordVolumesRequest.fromPartial({ volumes })));
};

const WEB = { args: ["web"] };
const named = (source, target) => ({ type: "volume", source, target, labels: { [STACK_LABEL]: "s" } });
const REFUSAL = /s_db has left volume s_db\.1\.data.*tswarm\.data-of=s_db.*tswarm\.data-of=s_pg/;

describe("a service that takes the place of one with volumes without a name", () => {
  beforeEach(() => {
    c = operatedCluster(2);
    deploy([specOf("s_db"), specOf("s_web", WEB)]);
    giveData("s_db");
    c.settle();
    c.cluster.now += 3_600_000;
  });

  for (const isGone of [false, true])
    it(`gets them after docker stack deploy --prune, if that ${isGone ? "is gone" : "still stops"}`, () => {
      remove("s_db");
      if (isGone) c.settle();
      create("s_pg");
      c.settle();
      expect([dataName("s_pg"), c.running("s_pg")[0].nodeId]).to.eql(["s_db", "n1"]);
    });

  it("is refused without --prune by Docker's client too", () => {
    expect(() => create("s_pg")).to.throw(/s_pg would begin without.*--prune.*data-of=s_db.*data-of=s_pg/);
    create("s_pg", dataOf("s_pg"));
    expect(dataName("s_pg")).to.equal("s_pg");
  });

  it("is refused by Docker's client with other variables or another command too", () => {
    for (const settings of [{ env: { A: "1" } }, { args: ["-v"] }])
      expect(() => create("s_pg", settings)).to.throw(/s_pg would begin without.*--prune/);
  });

  it("may be the twin of a service of the same deployment, but of no earlier one, however young", () => {
    removeAll();
    const { id } = create("s_db");
    giveData("s_db");
    expect(() => create("s_b")).to.throw("add --prune");
    create("s_b", {}, [id]);
    expect(dataName("s_b")).to.equal("s_b");
  });

  it("gets back those of its earlier name without a label, also beside a twin", () => {
    deploy([specOf("s_db"), specOf("s_cache")]);
    giveData("s_cache");
    deploy([specOf("s_a", dataOf("db")), specOf("s_b", dataOf("cache"))]);
    deploy([specOf("s_db"), specOf("s_cache")]);
    expect(["s_db", "s_cache"].map(dataName)).to.eql(["s_db", "s_cache"]);
  });

  const doubts = {
    "has other variables": [() => remove("s_db"), (more) => create("s_pg", { env: { A: "1" }, ...more })],
    "comes an hour after the removal": [
      () => {
        remove("s_db");
        c.cluster.now += 3_600_000;
      },
      (more) => create("s_pg", more),
    ],
    "follows the removal of the stack": [removeAll, (more) => create("s_pg", more)],
    "comes with a later deployment": [removeAll, (more) => deploy([specOf("s_pg", more)])],
  };
  for (const [title, [end, add]] of Object.entries(doubts))
    for (const choice of ["s_db", "s_pg"])
      it(`must choose if it ${title}, and gets the volumes of ${choice}`, () => {
        end();
        expect(() => add({})).to.throw(REFUSAL);
        expect(() => add(dataOf("s_typo"))).to.throw(REFUSAL);
        add(dataOf(choice));
        expect(dataName("s_pg")).to.equal(choice);
      });

  it("is refused if the rename also covers them with a mount", () => {
    const mounts = [named("s_files", "/data")];
    const rename = (more, prune) => () => deploy([specOf("s_pg", { mounts, ...more })], prune);
    expect(rename({}, false)).to.throw("add --prune");
    expect(() => create("s_pg", { mounts })).to.throw("add --prune");
    for (const more of [{}, dataOf("s_db")])
      expect(rename(more, true)).to.throw("tsctl volume clone --from n1 --node n1 s_db.1.data s_files");
  });

  for (const [mounts, refusal] of [
    [[named("s_new", "/data")], "volume clone --from n1 --node n1 s_dat s_new"],
    [[named("s_dat", "/var/lib/db")], "former-mounts=s_dat:/data"],
    [[], "volume clone --from n1 --node n1 s_dat s_pg.1.data"],
  ])
    it(`is refused if it has the mounts ${JSON.stringify(mounts.map(({ target }) => target))} instead of a named volume`, () => {
      const settings = { image: "localhost/web:1", args: ["sql"] };
      c = operatedCluster(2);
      deploy([specOf("s_sql", { ...settings, mounts: [named("s_dat", "/data")] }), specOf("s_web", WEB)]);
      c.run((tx) => tx.put("service", { ...c.service("s_sql"), data: { name: "", imageVolumes: ["/data"] } }));
      const volumes = [
        { name: "s_dat", createdAt: 5, usedAt: 9, owners: [{ volume: "s_dat", service: "s_sql", slot: 1 }] },
      ];
      c.run((tx) => recordVolumes(tx, "n1", RecordVolumesRequest.fromPartial({ volumes })));
      c.cluster.now += 1_000;
      const renamed = (more) => [specOf("s_pg", { ...settings, mounts, ...more }), specOf("s_web", WEB)];
      const besideFormer = mounts[0]?.source === "s_dat" ? "add --prune" : refusal;
      expect(() => deploy(renamed({}), true)).to.throw(refusal);
      expect(() => deploy(renamed({}), false)).to.throw(besideFormer);
      expect(() => create("s_pg", { ...settings, mounts })).to.throw(besideFormer);
      remove("s_sql");
      c.settle();
      expect(() => create("s_pg", { ...settings, mounts })).to.throw(refusal);
      create("s_pg", { ...settings, mounts, ...dataOf("s_pg") });
    });

  it("is told from another renamed one by the named volume of that", () => {
    const mounts = [named("s_files", "/data")];
    deploy([specOf("s_db"), specOf("s_other", { mounts })]);
    deploy([specOf("s_a", { mounts }), specOf("s_b")]);
    expect(["s_a", "s_b"].map(dataName)).to.eql(["s_other", "s_db"]);
  });

  it("is told from another new one by its label", () => {
    deploy([specOf("s_a", dataOf("s_a")), specOf("s_b", dataOf("s_db"))]);
    expect(["s_a", "s_b"].map(dataName)).to.eql(["s_a", "s_db"]);
  });

  it("is told from another one by its label also if both share a named volume", () => {
    const mounts = [named("s_up", "/up")];
    deploy([specOf("s_db", { mounts })]);
    deploy([specOf("s_a", { mounts, ...dataOf("s_a") }), specOf("s_b", { mounts, ...dataOf("s_db") })]);
    expect(["s_a", "s_b"].map(dataName)).to.eql(["s_a", "s_db"]);
  });

  it("is refused if it keeps a named volume, and covers them with another one", () => {
    deploy([specOf("s_db", { mounts: [named("s_up", "/up")] })]);
    const mounts = [named("s_up", "/up"), named("s_files", "/data")];
    expect(() => deploy([specOf("s_pg", { mounts })])).to.throw(
      "tsctl volume clone --from n1 --node n1 s_db.1.data s_files",
    );
  });

  it("may have another image, and name the former one as the file does, but not wrongly", () => {
    const image = "localhost/web:1";
    c.run((tx) => {
      const db = structuredClone(c.service("s_db"));
      db.spec.task.container.image = "localhost/former:1";
      tx.put("service", db);
    });
    expect(() => deploy([specOf("s_pg", { image, ...dataOf("db") })], false)).to.throw("add --prune");
    expect(() => deploy([specOf("s_pg", { image, ...dataOf("bd") })])).to.throw(REFUSAL);
    deploy([specOf("s_pg", { image, ...dataOf("db") })]);
    expect(dataName("s_pg")).to.equal("s_db");
  });

  it("is refused without --prune although its label names nothing", () =>
    expect(() => deploy([specOf("s_pg", dataOf("bd"))], false)).to.throw("add --prune"));

  it("keeps its volumes if its label later names another service", () => {
    deploy([specOf("s_pg", dataOf("s_db"))]);
    const both = [specOf("s_pg", dataOf("s_db")), specOf("s_db")];
    deploy(both);
    removeAll();
    deploy(both);
    expect(["s_pg", "s_db"].map(dataName)).to.eql(["s_db", "s_db-2"]);
  });

  it("gets nothing of another stack", () => {
    removeAll();
    create("t_pg", { labels: { [STACK_LABEL]: "t", "tswarm.data-of": "s_db" } });
    expect(dataName("t_pg")).to.equal("t_pg");
  });

  it("is none if the whole stack is deployed again, in any order", () => {
    removeAll();
    create("s_web", WEB);
    create("s_db");
    expect(["s_web", "s_db"].map(dataName)).to.eql(["s_web", "s_db"]);
  });
});
