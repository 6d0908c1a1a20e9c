// The pipelines of the guide on a cluster with the leftovers of two years. Each check asks the route which build really runs.
import { expect } from "chai";
import { list, startCluster } from "#test-cluster/e2e/fixture.ts";
import { ageCluster, PREVIEWS } from "#test-cluster/harness/aged/age-cluster.ts";
import { createPipeline, type Pipeline, SCRIPTS } from "#test-cluster/harness/aged/pipeline.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { visit } from "#test-cluster/harness/routes/visitor.ts";

const DEPLOY = "HOST=shop.example.com tsctl stack deploy shop";

describe("a cluster with 2,000 builds, 2,000 volumes and 500 removed previews", function () {
  this.timeout(600_000);
  let cluster: TestCluster;
  let pipeline: Pipeline;
  let lastPreview = PREVIEWS;
  const web = { deploy: { replicas: 3, update_config: { monitor: "1s" } } };
  const names = (what) => list(cluster, "node1", what, "ls").map(({ Name }) => Name);

  const expectServed = async (release, preview?) => {
    const { curl } = await visit(cluster);
    const url = preview ? `https://${preview}.preview.example.com/` : "https://shop.example.com/";
    for (const { ipv4 } of cluster.layout.nodes) expect(curl(ipv4, url), url).to.equal(release);
  };
  const deployAtOnce = async (scriptOf, ...jobs) => {
    await Promise.all(jobs.map((job) => pipeline.run(scriptOf(job.preview ? "preview" : "production"), job)));
    for (const { release, preview } of jobs) await expectServed(release, preview);
  };

  before(async () => {
    cluster = await startCluster("tswaged", 211);
    await ageCluster(cluster, "node2");
    pipeline = createPipeline(cluster, ["node2", "node1"]);
  });
  after(() => cluster?.down());

  for (const [name, scriptOf] of Object.entries(SCRIPTS))
    it(`runs the pipeline for ${name}`, async () => {
      const preview = ++lastPreview;
      await deployAtOnce(scriptOf, { release: name, web });
      await deployAtOnce(scriptOf, { release: `preview of ${name}`, preview });
      await pipeline.run(scriptOf("remove-preview"), { preview });
      expect(names("stack")).to.deep.equal(["shop"]);
    });

  it("runs two jobs at once", async () => {
    const [first, second] = [++lastPreview, ++lastPreview];
    const remove = (preview) => pipeline.run(SCRIPTS.GitHub("remove-preview"), { preview });
    await deployAtOnce(SCRIPTS.GitHub, { release: "a", web }, { release: "b", preview: first });
    await deployAtOnce(SCRIPTS.GitHub, { release: "c", preview: first }, { release: "d", preview: second });
    // The same source gives the same image, which one job removes while the other needs it.
    await Promise.all([remove(first), deployAtOnce(SCRIPTS.GitHub, { release: "c", preview: second })]);
    await remove(second);
    expect(names("stack")).to.deep.equal(["shop"]);
  });

  it("deploys the latest build without --build, and rolls back", async () => {
    await pipeline.run(DEPLOY, { web });
    await expectServed("a");
    await pipeline.run(`tsctl build -t shop-web . && ${DEPLOY}`, { release: "e", web });
    await expectServed("e");
    await pipeline.run("tsctl stack rollback shop");
    await expectServed("a");
  });

  it("gives a reopened preview its data, and removes only its leftovers", async () => {
    const job = { release: "f", preview: 49, web: { volumes: ["data:/data"] }, volumes: { data: {} } };
    const images = () => list(cluster, "node2", "image", "ls").map(({ Repository }) => Repository.split("/").at(-1));
    await deployAtOnce(SCRIPTS.GitHub, job);
    expect(await pipeline.run("tsctl exec preview-49_web cat /data/owner", job)).to.equal("preview-49");
    const others = names("volume").filter((name) => !name.startsWith("preview-49_"));
    await pipeline.run("tsctl stack rm --volumes --images preview-49", job);
    expect(names("volume")).to.deep.equal(others);
    expect(images()).to.include("preview-490-web").and.not.to.include("preview-49-web");
  });
});
