// Changes one input of a generated build after the other. A build with the cache must equal one without it, and a repeated build
// must run no step and give the same image.
// Usage, as root: bin/tswarm-private-mounts node test-cluster/simulators/builds/changes.ts [--seeds 1-200] [--without INPUT]
// `--without` leaves one of the inputs of steps out of their keys, to see whether that is noticed.
import {
  appendFileSync,
  chmodSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { exchangePaths } from "#base/linux/files.ts";
import { type LocalBuilder, openLocalBuilder, withoutInput } from "#node-agent/build/testing/local-builder.ts";
import { differences, imageOf, SECRETS } from "./compare.ts";
import { type Dice, diceOf, FILES, randomArgs, randomDockerfile, writeContext } from "./random-build.ts";
import { seedsOf } from "./seeds.ts";

const CHANGES = 3;
/** Each change of the store takes longer if it has more images. */
const SEEDS_PER_BUILDER = 20;

const changeFile = (dice: Dice, folder: string): void => {
  const path = join(folder, dice.of("a.txt", "src/main.c", "src/a.txt", ...FILES));
  const { mode, mtime } = statSync(path);
  const replaceLink = (name: string, target: string): void => {
    rmSync(join(folder, name));
    symlinkSync(target, join(folder, name));
  };
  dice.of(
    () => {
      // Neither the size nor the time shows this.
      writeFileSync(path, readFileSync(path).reverse());
      utimesSync(path, mtime, mtime);
    },
    () => appendFileSync(path, "more"),
    () => chmodSync(path, mode ^ 0o010),
    () => chmodSync(join(folder, "src/lib"), dice.of(0o775, 0o757)),
    () => writeFileSync(join(folder, dice.of("new.txt", "src/new.c", "none.txt")), "new"),
    () => replaceLink(dice.of("link", "src/link"), dice.of("/run.sh", "/web/index.html")),
    () => appendFileSync(join(folder, ".dockerignore"), `\n${dice.of("**/x.c", "b.txt", "src/.env")}`),
    () => exchangePaths(path, join(folder, "b.txt")),
  )();
};

/** Returns what is wrong. */
const runSequence = async (builder: LocalBuilder, seed: number): Promise<string[]> => {
  const [dice, folder, changed] = [diceOf(-seed), join(builder.dir, `context-${seed}`), [] as number[]];
  const textOf = (throws: readonly number[]): string => randomDockerfile(diceOf(seed, throws), true).join("\n");
  let args = randomArgs(dice);
  const build = (noCache = false) =>
    builder.build(textOf(changed), { folder, args, secrets: SECRETS, noCache }).catch(() => undefined);
  const changeDockerfile = (): void => {
    const before = textOf(changed);
    for (changed.push(0); textOf(changed) === before;) changed[changed.length - 1] = dice.below(400);
  };
  writeContext(dice, folder);
  await build();
  for (let i = 1; i <= CHANGES; i++) {
    dice.of(
      changeDockerfile,
      changeDockerfile,
      () => changeFile(dice, folder),
      () => changeFile(dice, folder),
      () => (args = randomArgs(dice)),
    )();
    const [cached, repeated, fresh] = [await build(), await build(), await build(true)];
    const found =
      cached && fresh ? differences(await imageOf(builder, cached.digest), await imageOf(builder, fresh.digest)) : [];
    if (!cached !== !fresh) found.push("only one of the builds has failed");
    if (repeated?.digest !== cached?.digest || repeated?.ran.length)
      found.push(`the repeated build has run ${repeated?.ran}`);
    if (found.length > 0) return [`after change ${i}:\n${textOf(changed)}`, ...found];
    compared += Number(fresh !== undefined);
  }
  return [];
};

const { values } = parseArgs({
  options: { seeds: { type: "string", default: "1-200" }, without: { type: "string", default: "" } },
});
const seeds = seedsOf(values.seeds);
let [failed, compared] = [0, 0];
for (let at = 0; at < seeds.length; at += SEEDS_PER_BUILDER) {
  await using cleanup = new AsyncDisposableStack();
  const builder = cleanup.adopt(await openLocalBuilder(undefined, withoutInput(values.without)), (opened) =>
    opened.remove(),
  );
  for (const seed of seeds.slice(at, at + SEEDS_PER_BUILDER)) {
    const found = [...(await runSequence(builder, seed)), ...builder.warnings.splice(0)];
    if (found.length > 0) console.log(`FAILED seed ${seed} ${found.slice(0, 7).join("\n  ")}\n`);
    failed += Number(found.length > 0);
  }
}
console.log(`${compared} pairs of images were compared\n${seeds.length - failed} passed, ${failed} failed`);
process.exitCode = failed > 0 || compared === 0 ? 1 : 0;
