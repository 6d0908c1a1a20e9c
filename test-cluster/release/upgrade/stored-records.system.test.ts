// Opens what record-stacks.ts adds to a sample. After the migrations, it makes no difference which release has stored it.
import { readFileSync } from "node:fs";
import { expect } from "chai";
import { silentLogger } from "#base/log.ts";
import { openStatusFile } from "#control-plane/monitoring/alerts/status-file.ts";
import type { State } from "#control-plane/state/types.ts";
import { loadView } from "#node-agent/cluster/session/view.ts";
import { openImageStore } from "#node-agent/storage/images/store.ts";
import { migrateState, readBackup, useSample } from "#test-cluster/release/upgrade/open-sample.ts";

for (const name of ["release-0.3.0-then-0.4.0", "release-0.4.0"])
  describe(`stored records: ${name}`, () => {
    const sample = useSample(name);
    let state: State;
    before(async () => {
      state = await readBackup(sample.path("backup"), sample.printed().unlockKey);
      await migrateState(state);
    });

    it("has a record of each volume", () => {
      const names = [...state.all("volume")].map((record) => record.name);
      expect(names).to.have.members(["files", "mapped", "rows", "entries", "blog_data"]);
    });

    it("has the loss", () => {
      const losses = [...state.all("loss")].map(({ volume, service, slot, node }) => [volume, service, slot, node]);
      expect(losses).to.deep.equal([["entries", "ledger", 1, "node1"]]);
    });

    it("has a tag for each built image, which the manager's store has", async () => {
      const images = await openImageStore({ dir: sample.path("manager/images"), logger: silentLogger });
      const digests = ["1", "2"].map((tag) => images.resolve(`team/app:${tag}`)!.digest);
      expect([...state.all("tag")].flatMap((tag) => tag.images.map(({ digest }) => digest))).to.include.members(
        digests,
      );
    });

    it("has the viewer as a user, with its token", () => {
      const [{ viewers }] = sample.printed().tables!.cluster as unknown as [{ viewers: { credential: string }[] }];
      const wall = [...state.all("user")].find(({ spec }) => spec!.name === "wall")!;
      expect([wall.spec!.role, wall.token!.credential]).to.deep.equal(["viewer", viewers[0]!.credential]);
    });
  });

describe("stored files that only 0.4.0 has", () => {
  const sample = useSample("release-0.4.0");

  it("has the alert of a manager without a leader", () => {
    const [receiver] = sample.printed().tables!.receiver!;
    const { alerts } = openStatusFile(sample.path("manager/manager"), silentLogger).read(receiver!.id)!;
    expect(alerts.map(({ alert }) => JSON.parse(alert!.finding).code)).to.deep.equal(["managers_impaired"]);
  });

  it("has the VPN client and the shipped files in the manager's view", () => {
    const tasks = [...loadView(sample.path("manager/view.bin")).tasks.values()];
    expect(tasks.filter(({ vpn }) => vpn).map((task) => task.name)).to.deep.equal(["laptop"]);
    const app = tasks.find(({ spec }) => spec?.container?.image.endsWith("app:2"))!;
    expect(app.spec!.container!.configs.map(({ shippedFrom }) => shippedFrom)).to.deep.equal(["./site"]);
    expect(readFileSync(sample.path("manager/tasks", app.id, "shipped/0/index.html"), "utf8")).to.equal("page 2\n");
  });
});
