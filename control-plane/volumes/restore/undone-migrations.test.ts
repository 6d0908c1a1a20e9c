import { expect } from "chai";
import { savedCluster, using } from "#control-plane/volumes/testing/saved-cluster.ts";
import { ServiceMode } from "#proto/gen/types.ts";
import { STACK_LABEL } from "#proto/model/object-names.ts";
import { undoneWarnings } from "#proto/model/undone-migration.ts";
import { noteUndoneMigrations } from "./undone-migrations.ts";

describe("a restore", () => {
  let c: ReturnType<typeof savedCluster>;
  let before: number;
  const later = () => {
    c.cluster.now += 1_000;
    return c.cluster.now;
  };
  /** Returns the services that have a warning afterwards. */
  const restore = (snapshotAt, series = "data/db.1") => {
    c.run((tx) => noteUndoneMigrations(tx, { series, snapshotAt, meta: { createdAt: later() } }, [c.service("db")]));
    const undone = [...c.state.all("service")].filter((service) => undoneWarnings(service).length > 0);
    return undone.map(({ spec }) => spec.annotations.name);
  };

  beforeEach(() => {
    c = savedCluster(1);
    c.cluster.fate = ({ serviceName }) => (["db", "cache"].includes(serviceName) ? "run" : "complete");
    before = later();
    later();
    const create = (name, settings, stack = "s") =>
      c.create(name, { ...settings, annotations: { name, labels: { [STACK_LABEL]: stack } } });
    const job = (...needs) => ({
      serviceMode: ServiceMode.REPLICATED_JOB,
      dependsOn: needs.map((service) => ({ service })),
    });
    create("db", using(["data"]));
    create("cache", {});
    create("migrate", job("db"));
    create("seed", job("migrate"));
    create("setup", job());
    create("warm", job("cache"));
    create("report", { ...job("db"), schedule: { cron: "* * * * *" } });
    create("foreign", job(), "other");
    c.settle(120_000);
  });

  it("marks the migrations that may have changed the volume since the snapshot", () => {
    expect(restore(later())).to.deep.equal([]);
    expect(restore(before)).to.have.members(["migrate", "seed", "setup"]);
  });

  it("ends the mark only with a snapshot of that volume which has their work", () => {
    const migrated = later();
    restore(before);
    expect(restore(later())).to.include("migrate");
    expect(restore(migrated, "logs/db.1")).to.include("migrate");
    expect(restore(migrated)).to.deep.equal([]);
  });
});
