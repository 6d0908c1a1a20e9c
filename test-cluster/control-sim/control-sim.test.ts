import { execFile } from "node:child_process";
import { join } from "node:path";
import { expect } from "chai";

const MAIN = join(import.meta.dirname, "main.ts");
const SECONDS = 40;
/** `make verify` runs more seeds. */
const SEEDS = 6;

/** Runs the simulator in a separate process and returns its output. Rejects unless the process succeeds. */
const simulate = (seconds: number, ...args: string[]): Promise<string> =>
  new Promise((resolve, reject) => {
    execFile(process.execPath, [MAIN, "--seconds", String(seconds), ...args], (error, stdout) => {
      if (error === null) resolve(stdout);
      else reject(new Error(`${error.message}${stdout}`));
    });
  });

describe("simulated control plane", function () {
  this.timeout(600_000);

  it(`violates no property and reaches the desired state in ${SEEDS} seeds`, async () => {
    const total = { commits: 0, acknowledged: 0, refused: 0, containers: 0, views: 0, roles: 0 };
    const half = (first: string) => simulate(SECONDS, "--first", first, "--step", "2", "--seeds", String(SEEDS / 2));
    for (const text of await Promise.all([half("1"), half("2")])) {
      const counted =
        / (\d+) commits, (\d+) acknowledged, (\d+) refused, (\d+) containers, (\d+) views compared, (\d+) managers/.exec(
          text,
        );
      const [commits = 0, acknowledged = 0, refused = 0, containers = 0, views = 0, roles = 0] = counted!
        .slice(1)
        .map(Number);
      total.commits += commits;
      total.acknowledged += acknowledged;
      total.refused += refused;
      total.containers += containers;
      total.views += views;
      total.roles += roles;
    }
    // Make sure that the runs were busy enough to prove something.
    expect(total.commits).greaterThan(100 * SEEDS);
    expect(total.acknowledged).greaterThan(15 * SEEDS);
    expect(total.refused).greaterThan(10 * SEEDS);
    expect(total.containers).greaterThan(12 * SEEDS);
    expect(total.views).greaterThan(200 * SEEDS);
    expect(total.roles).greaterThan(SEEDS);
  });

  it("produces an identical trace for the same seed and different traces for different seeds", async () => {
    const traceOf = async (seed: number) => /^trace (\w+)$/m.exec(await simulate(10, "--seed", String(seed)))?.[1];
    const [first, again, other] = await Promise.all([traceOf(3), traceOf(3), traceOf(4)]);
    expect(first).to.match(/^\w{16}$/);
    expect(again).to.equal(first);
    expect(other).not.to.equal(first);
  });
});
