// Runs the agent's migrations on the data folders of all samples, and again on what a kill at each of their writes would leave.
import { execFileSync } from "node:child_process";
import fs, { globSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { mock } from "node:test";
import { expect } from "chai";
import { silentLogger } from "#base/log.ts";
import { loadView } from "#node-agent/cluster/session/view.ts";
import { readRecord } from "#node-agent/containers/runtime/container-record.ts";
import { migrateFolders } from "#node-agent/migrations/migrate.ts";
import { readIndex } from "#node-agent/storage/images/image-index.ts";
import { loadTasks } from "#node-agent/tasks/reconcile/task-files.ts";
import { samplePath } from "#test-cluster/release/upgrade/sample.ts";

const SAMPLES = readdirSync(join(import.meta.dirname, "testdata"))
  .map((file) => file.replace(".tar.gz", ""))
  .filter((name) => !name.startsWith("repository"));

/** The content of each file in base64, by its path in the data folder. */
type Files = Readonly<Record<string, string>>;

const AGENT_FILES = ["*", "containers/*/*", "tasks/*/*", "images/*", "images/blobs/*/*", "build/storage/*/*.json"];

const filesIn = (dir: string): Files => {
  const names = globSync(AGENT_FILES, { cwd: dir }).filter((name) => statSync(join(dir, name)).isFile());
  return Object.fromEntries(names.map((name) => [name, readFileSync(join(dir, name), "base64")]));
};

const restore = (dir: string, files: Files): void => {
  rmSync(dir, { recursive: true });
  for (const [name, content] of Object.entries(files)) {
    mkdirSync(dirname(join(dir, name)), { recursive: true });
    fs.writeFileSync(join(dir, name), content, "base64");
  }
};

const migrate = async (dataDir: string): Promise<void> => {
  const warnings: unknown[] = [];
  const logger = { ...silentLogger, warn: (...entry: unknown[]) => void warnings.push(entry) };
  await migrateFolders({ dataDir, runDir: `${dataDir}-run`, logger });
  expect(warnings).to.deep.equal([]);
};

const WRITES = ["writeSync", "writeFileSync", "appendFileSync", "renameSync", "unlinkSync"] as const;

/** Migrates the folder. Returns its files as they were before each write. */
const statesDuringMigration = async (dir: string): Promise<Files[]> => {
  const states: Files[] = [];
  for (const name of WRITES) {
    const write = fs[name];
    mock.method(fs, name, (...args: unknown[]) => {
      states.push(filesIn(dir));
      return Reflect.apply(write, fs, args);
    });
  }
  syncBuiltinESMExports();
  try {
    await migrate(dir);
  } finally {
    mock.restoreAll();
    syncBuiltinESMExports();
  }
  return states;
};

/** What today's agent reads. */
const contentOf = (dir: string) => {
  const bundles = globSync(join(dir, "containers/*")).sort();
  return {
    items: [...loadView(join(dir, "view.bin")).items.values()],
    tasks: loadTasks(join(dir, "tasks")),
    index: readIndex(join(dir, "images/index.json")),
    records: bundles.map(readRecord),
    configs: bundles.map((bundle) => JSON.parse(readFileSync(join(bundle, "config.json"), "utf8"))),
    finished: readFileSync(join(dir, "migrations"), "utf8"),
  };
};

for (const sample of SAMPLES)
  for (const node of ["manager", "worker"])
    describe(`the data folder of the ${node} in ${sample}`, () => {
      let root: string;
      let dir: string;
      let recorded: Files;
      let interrupted: Files[];
      let migrated: Files;
      let content: ReturnType<typeof contentOf>;
      before(async () => {
        root = mkdtempSync(join(tmpdir(), "tswarm-agent-folder-"));
        dir = join(root, node);
        execFileSync("tar", ["-xzf", samplePath(sample), "-C", root, "--exclude=rootfs", "--exclude=raft"]);
        recorded = filesIn(dir);
        interrupted = await statesDuringMigration(dir);
        migrated = filesIn(dir);
        content = contentOf(dir);
      });
      after(() => rmSync(root, { recursive: true }));

      it("has today's shapes after the migrations", () => {
        expect(migrated).to.include.keys(Object.keys(recorded));
        expect(content.tasks.incomplete).to.deep.equal([]);
        expect(content.items.map(({ key }) => key)).to.include(`task/${content.tasks.tasks[0]!.id}`);
        for (const { item } of content.items)
          if (item?.$case === "service" || item?.$case === "publish") expect(item.value.backends).to.deep.equal([]);
        for (const image of content.index!.images) expect(image).to.include.keys("blobs", "indexes", "pulled");
        for (const record of content.records) expect(record).to.include.keys("stopSignal", "hasStopHooks");
        for (const { process } of content.configs) expect(process.oomScoreAdj).to.be.a("number");
      });

      it("has the same content after a kill at any write", async function () {
        this.timeout(60_000);
        expect(interrupted).to.not.be.empty;
        for (const files of interrupted) {
          restore(dir, files);
          await migrate(dir);
          expect(contentOf(dir)).to.deep.equal(content);
        }
      });

      it("does not change when the steps are repeated", async () => {
        const { migrations: _, ...unrecorded } = migrated;
        restore(dir, unrecorded);
        await migrate(dir);
        expect(filesIn(dir)).to.deep.equal(migrated);
      });
    });
