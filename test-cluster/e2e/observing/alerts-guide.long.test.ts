// Runs the commands of docs/guides/alerts.md, with receivers of its own in place of the public ones.
import { expect } from "chai";
import { startReceivers } from "#test-cluster/e2e/alert-receivers.ts";
import { eventually, list, ROOT, startCluster } from "#test-cluster/e2e/fixture.ts";
import { guideCommands } from "#test-cluster/e2e/guide-commands.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";

describe("the guide to alerts", () => {
  let cluster = null;
  before(async () => (cluster = await startCluster("alertguide", 62, 2, 1)));
  after(() => cluster?.down());

  it("has commands that work", async () => {
    using receivers = await startReceivers(cluster);
    const env = {
      ...process.env,
      PATH: `${ROOT}/bin:${process.env.PATH}`,
      TSWARM_HOST: `unix:${cluster.node("node1").socket}`,
    };
    const commands = [...guideCommands("alerts").values(), "tsctl alert test ops"].flat();
    const outputs = commands.map((line) =>
      run("sh", ["-ec", `${line.replaceAll(/https?:\/\/[^/]+/g, receivers.url)} 2>&1`], { env }),
    );
    expect(outputs[commands.indexOf("tsctl alert ls")]).to.match(
      /ops +slack +secret slack_url.*Silenced .*--node node2/s,
    );
    for (const token of ["XXXX", "YYYY"]) {
      expect(receivers.bodies(`/services/T000/B000/${token}`).join()).to.contain(
        "[default] This is a test of receiver ops",
      );
      expect(outputs.join()).not.to.contain(token);
    }
    await eventually("a heartbeat arrives", 30_000, () => receivers.bodies("/ping").length > 0);
    expect(list(cluster, "node1", "alert", "ls").map(({ Name }) => Name)).to.eql(["alive", "ops"]);
  }).timeout(300_000);
});
