// To record the images again, run main.ts with --record and Docker 28 or later.
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { BASE, openLocalBuilder } from "#node-agent/build/testing/local-builder.ts";
import { describeWithCrun } from "#node-agent/containers/runtime/testing/with-crun.ts";
import { imageOf, SECRETS } from "./compare.ts";
import { PROJECTS, portable, RECORDED, writeProject } from "./projects.ts";

describeWithCrun("the same image as with BuildKit", import.meta.filename, function () {
  this.timeout(60_000);
  const recorded = JSON.parse(readFileSync(RECORDED, "utf8"));
  let [builder, folder, base] = [undefined, "", {}];
  before(async () => {
    builder = await openLocalBuilder();
    folder = join(builder.dir, "project");
    writeProject(folder);
    base = await builder.filesOf(BASE);
  });
  after(() => builder.remove());

  for (const { name, dockerfile } of PROJECTS)
    it(`for ${name}`, async () => {
      const { digest } = await builder.build(dockerfile, { folder, secrets: SECRETS });
      expect(portable(await imageOf(builder, digest), base)).to.deep.equal(recorded[name]);
    });
});
