// It needs a machine of its own, because the memory controller belongs to one version of cgroups at a time.
import { execFileSync } from "node:child_process";
import { expect } from "chai";
import { ROOT, scaleTimeout } from "#test-cluster/harness/namespaces/cluster.ts";

it("with cgroup v1, a kill is announced if the whole host lacks memory", function () {
  this.timeout(scaleTimeout(60_000));
  const args = [
    "test-cluster/harness/machines/main.ts",
    "run",
    "node_modules/.bin/node",
    "test-cluster/release/machines/exhaust-memory.ts",
  ];
  expect(execFileSync(process.execPath, args, { cwd: ROOT, encoding: "utf8" })).to.match(/^SIGKILL 1$/m);
});
