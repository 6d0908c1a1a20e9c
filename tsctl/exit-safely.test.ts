import { spawnSync } from "node:child_process";
import { expect } from "chai";

it("exitSafely keeps the exit code, because this V8 has the function that it calls", () => {
  const script = 'import { exitSafely } from "#tsctl/exit-safely.ts"; exitSafely(); process.exit(7)';
  const { status, stderr } = spawnSync(process.execPath, ["--input-type=module", "-e", script], { encoding: "utf8" });
  expect([status, stderr]).to.deep.equal([7, ""]);
}).timeout(20_000);
