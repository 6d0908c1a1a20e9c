// Repeats the tests of faulty repositories with restic 0.18, which Debian 13 has. Its messages and retries differ from those of 0.14.
import { spawnSync } from "node:child_process";
import { join } from "node:path";
import { expect } from "chai";
import { installFromCondaForge } from "#test-cluster/e2e/backup-storage.ts";
import { ROOT } from "#test-cluster/e2e/fixture.ts";

describe("with restic 0.18", function () {
  this.timeout(900_000);
  for (const name of ["storage-faults", "damaged-backups", "sealed-state"])
    it(name, () => {
      const env = {
        ...process.env,
        NEWER_RESTIC: "1",
        PATH: `${installFromCondaForge("restic=0.18")}:${process.env.PATH}`,
      };
      const options = { env, cwd: ROOT, encoding: "utf8" } as const;
      expect(spawnSync("restic", ["version"], options).stdout).to.include("restic 0.18");
      const mocha = [join(ROOT, "node_modules/.bin/mocha"), `test-cluster/e2e/data/${name}.long.test.ts`];
      const { status, stdout, stderr } = spawnSync(process.execPath, mocha, options);
      expect(status, stdout + stderr).to.equal(0);
    });
});
