// Restores a volume with 10,000 folders as an agent does, from a mock of S3 that takes 30 ms for each request. Plain restic restores
// the same snapshot with an empty cache, and waits for the disk too. The goal: tswarm takes at most 1.3 times as long.
// Usage, as root: node bench/restore-folders.ts [ROUNDS]
import { execFile } from "node:child_process";
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { syncFilesystem } from "#base/linux/files.ts";
import { restic, saveSnapshot } from "#base/linux/restic.ts";
import { S3_KEYS, startMockS3 } from "#base/testing/mock-s3.ts";
import { restoreVolume } from "#node-agent/storage/volumes/backup/restore.ts";
import { createDiskRoom, freeBytesIn } from "#node-agent/storage/volumes/room.ts";
import { DATA, SPEC, writeSpec } from "#node-agent/storage/volumes/volume-folder.ts";
import { AgentRestoreRequest } from "#proto/gen/dispatcher.ts";
import { printFigures, spread } from "./measure/figures.ts";

const FOLDERS = 10_000;
const DELAY_MS = 30;
const GOAL = 1.3;
const ROUNDS = Number(process.argv[2] ?? 5);

await using cleanup = new AsyncDisposableStack();
const dir = cleanup.adopt(mkdtempSync(join(tmpdir(), "restore-folders-")), (path) => rmSync(path, { recursive: true }));
const s3 = cleanup.use(await startMockS3(dir));
const repository = { url: `${s3.url}/bucket`, variables: { ...S3_KEYS, RESTIC_PASSWORD: "bench" } };
const { signal } = new AbortController();

for (let i = 0; i < FOLDERS; i++) {
  mkdirSync(join(dir, DATA, String(i)), { recursive: true });
  writeFileSync(join(dir, DATA, String(i), "file"), String(i));
}
writeSpec(dir, { driverOpts: {}, labels: {}, createdAt: 1, owners: [] });
await restic(repository, ["init"], { signal });
const snapshot = await saveSnapshot(repository, [DATA, SPEC], { signal, cwd: dir });
s3.delayMs = DELAY_MS;

const RESTORES = {
  async restic(target: string): Promise<void> {
    const env = { PATH: process.env.PATH, ...repository.variables, RESTIC_REPOSITORY: repository.url };
    const args = ["restore", `--cache-dir=${target}/cache`, `--target=${target}/data`, snapshot];
    await promisify(execFile)("restic", args, { env });
    await syncFilesystem(target);
  },
  async tswarm(target: string): Promise<void> {
    const request = AgentRestoreRequest.fromPartial({ repository, snapshot, volume: "data", restoreId: "bench" });
    const node = {
      dir: target,
      claimRoom: createDiskRoom(() => freeBytesIn(target)),
      untilUnused: async () => {},
      onChange() {},
    };
    await restoreVolume(node, request, { signal, untilAllowed: async () => {} });
  },
};

const NAMES = ["restic", "tswarm"] as const;
const seconds = { restic: [] as number[], tswarm: [] as number[] };
const requests = { restic: [] as number[], tswarm: [] as number[] };
for (let round = 0; round < ROUNDS; round++)
  for (const name of round % 2 === 0 ? NAMES : NAMES.toReversed()) {
    const target = mkdtempSync(join(dir, name));
    await syncFilesystem(target);
    s3.requests.length = 0;
    const began = performance.now();
    await RESTORES[name](target);
    seconds[name].push((performance.now() - began) / 1_000);
    requests[name].push(s3.requests.length);
    if (readdirSync(join(target, "data", DATA)).length !== FOLDERS) throw new Error(`${name} has left out folders`);
  }

for (const name of NAMES) {
  printFigures(name, seconds[name], "s");
  printFigures("  requests", requests[name], "", 0);
}
const ratios = seconds.tswarm.map((each, round) => each / seconds.restic[round]!);
printFigures(`tswarm, compared with restic (goal: ${GOAL})`, ratios, "×");
if (spread(ratios).median > GOAL) process.exitCode = 1;
