import { expect } from "chai";
import { finish } from "#base/testing/finish-steps.ts";
import * as ops from "#control-plane/operations/index.ts";
import { refused } from "#control-plane/operations/testing/container-fixture.ts";
import { operatedCluster } from "#control-plane/operations/testing/operated-cluster.ts";
import { reasonToKeep } from "#control-plane/operations/volumes/stack-volumes.ts";
import { Volume } from "#proto/gen/control.ts";
import { SharedFileSpec, VolumeLoss, VolumeRecord } from "#proto/gen/types.ts";
import { STACK_LABEL } from "#proto/model/object-names.ts";
import { volumeId } from "#proto/model/volume-records.ts";
import { removeKeptSecrets } from "./stacks.ts";

const OWN = { type: "volume", source: "shop_data", target: "/d", labels: { [STACK_LABEL]: "shop" } };
const EXTERNAL = { type: "volume", source: "data", target: "/d" };

describe("the data of a stack", () => {
  let c: ReturnType<typeof operatedCluster>;
  let nodeId: string;
  const record = (name: string, stack = ""): void =>
    c.run((tx) => tx.put("volume", VolumeRecord.fromPartial({ id: volumeId(nodeId, name), nodeId, name, stack })));
  const forget = (name: string): void => c.run((tx) => tx.delete("volume", volumeId(nodeId, name)));
  const deploy = (...mounts: object[]) => {
    const files = ["password", "other"].map((name) =>
      SharedFileSpec.fromPartial({ annotations: { name }, secret: true, data: Buffer.from("leaked") }),
    );
    const secrets = [{ name: "password", target: "password", mode: 0o400 }];
    const services = mounts.map((mount, i) =>
      c.specOf(`shop_db${i}`, { task: { container: { mounts: [mount], secrets } } }),
    );
    return c.run((tx) =>
      finish(ops.deployStack(tx, c.ctx, { name: "shop", networks: [], services, files, prune: false })),
    );
  };
  /** Returns what has happened to the secrets. */
  const remove = (): string[] => {
    const actions = c.run((tx) => finish(ops.removeStack(tx, c.ctx, { name: "shop" })));
    c.settle();
    return actions.filter(({ kind }) => kind === "secret").map(({ action, name }) => `${action} ${name}`);
  };
  const password = (): string | undefined => c.state.fileByName("secret", "password")?.spec?.data.toString();

  beforeEach(() => {
    c = operatedCluster(2);
    nodeId = [...c.state.all("node")][0]!.id;
  });

  describe("in an external volume", () => {
    it("must exist", () => {
      expect(refused(() => deploy(OWN, EXTERNAL))).to.include({
        field: "services[1].task.container.mounts[0].source",
        reason: "no node has the external volume data",
      });
      record("data");
      deploy(EXTERNAL);
      expect(c.service("shop_db0")).not.to.equal(undefined);
    });

    it("may be about to come from another service", () => {
      c.create("writer", { task: { container: { mounts: [EXTERNAL] } } });
      const actions = deploy({ ...OWN, labels: {}, readOnly: true }, OWN, { ...EXTERNAL, readOnly: true });
      expect(actions.filter(({ kind }) => kind === "service")).to.have.length(3);
    });
  });

  for (const [kind, mount, volume] of [
    ["a volume", OWN, "shop_data"],
    ["an external volume", EXTERNAL, "data"],
    ["an anonymous volume", { type: "volume", target: "/var/db" }, "shop_db0.1.var.db"],
    ["a bind mount", { type: "bind", source: "/srv/db", target: "/d" }, "bind.srv.db"],
  ] as const)
    it(`in ${kind} keeps a rotated secret for the next deployment, until it is gone`, () => {
      record(volume);
      deploy(mount);
      c.rotate("password", "new");
      expect(remove()).to.have.members(["keep password", "remove other"]);
      expect(remove()).to.eql(["keep password"]);
      deploy(mount);
      expect(password()).to.equal("new");
      expect(c.run((tx) => finish(removeKeptSecrets(tx, "shop")))).to.eql([]);
      remove();
      forget(volume);
      expect([remove(), password()]).to.eql([["remove password"], undefined]);
      expect(refused(remove).code).to.equal("not_found");
    });

  it("keeps it also while it is lost, and may be restored", () => {
    deploy(OWN);
    c.rotate("password", "new");
    c.run((tx) => tx.put("loss", VolumeLoss.fromPartial({ id: "lost", volume: "shop_data" })));
    expect(remove()).to.include("keep password");
  });

  it("keeps it from Docker's clients, who remove each service and then each secret", () => {
    record("shop_data", "shop");
    deploy(OWN);
    c.rotate("password", "new");
    c.run((tx) => ops.removeService(tx, c.ctx, { ref: "shop_db0" }));
    const removeSecret = (ref: string, mayBeWithStack: boolean) =>
      c.run((tx) => ops.removeFile(tx, { kind: "secret", ref, mayBeWithStack }));
    removeSecret("other", true);
    expect(refused(() => removeSecret("password", true)).remedy).to.include("tsctl secret rm password");
    removeSecret("password", false);
    expect(password()).to.equal(undefined);
  });

  it("is removable with the stack if its volume has no name in the file", () => {
    deploy({ type: "volume", target: "/var/db" }, { type: "bind", source: "/srv/db", target: "/d" });
    remove();
    const reason = (name: string) => reasonToKeep(c.state, "shop", Volume.fromPartial({ name, nodeId }));
    expect(reason("shop_db0.1.var.db")).to.equal(undefined);
    expect(reason("bind.srv.db")).to.be.a("string");
  });
});
