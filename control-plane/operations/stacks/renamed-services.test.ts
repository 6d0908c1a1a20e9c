import { expect } from "chai";
import { createFakeCluster, makeSpec, setSpec } from "#control-plane/orchestrator/testing/fake-cluster.ts";
import { STACK_LABEL } from "#proto/model/object-names.ts";
import { SHIPPED_LABEL } from "#proto/model/shipped-files.ts";
import { checkRenamedServices } from "./renamed-services.ts";

const specOf = (name, mount = {}) => {
  const mounts = [{ type: "volume", source: "s_pgdata", target: "/data", ...mount }];
  return makeSpec(name, 1, { container: { mounts } }, { annotations: { name, labels: { [STACK_LABEL]: "s" } } });
};

describe("a deployment that leaves a service behind", () => {
  const check = (specs, { prunes = false } = {}) => {
    const { state, commit } = createFakeCluster(1, 1);
    commit((tx) => setSpec(tx, "old", specOf("s_db")));
    const tx = state.begin();
    if (prunes) tx.put("service", { ...tx.get("service", "old"), pendingDelete: true });
    return checkRenamedServices(state, tx, "s", specs);
  };
  const SHIPPED = { labels: { [SHIPPED_LABEL]: "./pgdata" } };

  it("is refused if a new one writes its shipped folder, and warns of another volume", () => {
    expect(() => check([specOf("s_postgres", SHIPPED)])).to.throw(/s_db is not in this release.*--prune/);
    expect(check([specOf("s_postgres")]).join()).to.include("both write to volume s_pgdata");
  });

  it("is accepted if it prunes, has both, only reads, or mounts the volume elsewhere", () => {
    expect(check([specOf("s_postgres", SHIPPED)], { prunes: true })).to.eql([]);
    expect(check([specOf("s_postgres", SHIPPED), specOf("s_db")])).to.eql([]);
    for (const mount of [{ readOnly: true }, { target: "/backup" }])
      expect(check([specOf("s_save", { ...SHIPPED, ...mount })])).to.eql([]);
  });
});
