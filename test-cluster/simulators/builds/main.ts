// Compares the images of generated Dockerfiles with those of the real BuildKit.
// Usage, as root: bin/tswarm-private-mounts node test-cluster/simulators/builds/main.ts [--docker FOLDER] [--seeds 1-200] [--record]
// FOLDER has dockerd and containerd. Default: those of Debian 13. `--record` only saves BuildKit's images of projects.ts.
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { BASE, openLocalBuilder } from "#node-agent/build/testing/local-builder.ts";
import { ensureDocker } from "#test-cluster/harness/images/docker.ts";
import { compare, flagsFor } from "./compare.ts";
import { startOracle } from "./oracle.ts";
import { PROJECTS, portable, RECORDED, writeProject } from "./projects.ts";
import { diceOf, randomArgs, randomDockerfile, writeContext } from "./random-build.ts";
import { seedsOf } from "./seeds.ts";

const { values } = parseArgs({
  options: { record: { type: "boolean" }, docker: { type: "string" }, seeds: { type: "string", default: "1-200" } },
});
const seeds = values.record ? [] : seedsOf(values.seeds);

await using cleanup = new AsyncDisposableStack();
const builder = cleanup.adopt(await openLocalBuilder(), (opened) => opened.remove());
const oracle = cleanup.adopt(await startOracle(values.docker ?? ensureDocker(), builder), (started) => started.stop());
if (values.record) {
  const [folder, base] = [join(builder.dir, "project"), await builder.filesOf(BASE)];
  writeProject(folder);
  const images: Record<string, object> = {};
  // dockerd would ask a registry for the frontend that a directive names.
  for (const { name, dockerfile } of PROJECTS)
    images[name] = portable(
      await oracle.build(dockerfile.replace(/^# syntax.*\n/, ""), folder, flagsFor(builder, {})),
      base,
    );
  writeFileSync(RECORDED, `${JSON.stringify(images, null, 2)}\n`);
}
let [differing, refused] = [0, 0];
for (const seed of seeds) {
  const [dice, folder] = [diceOf(seed), join(builder.dir, `context-${seed}`)];
  writeContext(dice, folder);
  const dockerfile = randomDockerfile(dice, Number.parseInt(oracle.version, 10) >= 28).join("\n");
  const args = randomArgs(dice);
  const { found, isRefused } = await compare(builder, oracle, { dockerfile, folder, args });
  refused += Number(isRefused);
  if (found.length === 0) continue;
  differing++;
  console.log(
    `FAILED seed ${seed}, with ${JSON.stringify(args)}\n${dockerfile}\n  ${found.slice(0, 6).join("\n  ")}\n`,
  );
}
console.log(`Docker ${oracle.version} and tswarm have both refused ${refused} Dockerfiles`);
console.log(`${seeds.length - differing} passed, ${differing} failed`);
process.exitCode = differing > 0 ? 1 : 0;
