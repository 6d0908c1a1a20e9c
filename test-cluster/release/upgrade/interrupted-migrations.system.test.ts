// Interrupts the migrations of the control plane after each of their commits, on the backups of all releases.
import { execFileSync } from "node:child_process";
import { createReadStream, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { type Commit, migrate } from "#control-plane/state/migrations/migrate.ts";
import { STEPS } from "#control-plane/state/migrations/steps.ts";
import { createState } from "#control-plane/state/state.ts";
import { TABLE_NAMES } from "#control-plane/state/tables.ts";
import { commitTo } from "#control-plane/state/testing/commit.ts";
import type { State } from "#control-plane/state/types.ts";
import { stateOf } from "#control-plane/store/backup-file/contents.ts";
import { decodeBackup, openBackup } from "#control-plane/store/backup-file/format.ts";
import { samplePath } from "./sample.ts";

const SAMPLES = [
  "format-1",
  "format-1-then-2",
  "format-2",
  "format-3-released",
  "release-0.3.0",
  "release-0.3.0-then-0.4.0",
  "release-0.4.0",
];

/** The smallest batches have the most places for an interruption. */
const LIMITS = { reads: 1, writes: 1, bytes: 1 };

const storedState = async (name: string): Promise<State> => {
  const folder = mkdtempSync(join(tmpdir(), "tswarm-sample-"));
  try {
    execFileSync("tar", ["-xzf", samplePath(name), "-C", folder, "./backup", "./printed.json"]);
    const { unlockKey } = JSON.parse(readFileSync(join(folder, "printed.json"), "utf8"));
    return stateOf(openBackup(await decodeBackup(createReadStream(join(folder, "backup"))), unlockKey));
  } finally {
    rmSync(folder, { recursive: true });
  }
};

/** The state as another process reads it. */
const reopened = (state: State): State => {
  const copy = createState();
  copy.restore(state.index, state.snapshot());
  return copy;
};

const contentsOf = (state: State): unknown[] =>
  TABLE_NAMES.map((table) => [...reopened(state).all(table)].sort((a, b) => (a.id < b.id ? -1 : 1)));

/** Resolves with whether the run has reached its end. */
const run = async (state: State, mostCommands = Number.POSITIVE_INFINITY): Promise<boolean> => {
  const lastIndex = state.index + mostCommands;
  const killed = new TswarmError("unavailable", "killed");
  const commit: Commit = async (operation) => {
    const value = commitTo(state, operation);
    if (state.index >= lastIndex) throw killed;
    return value;
  };
  try {
    expect(await migrate(state, commit, STEPS, LIMITS)).to.deep.equal([]);
    return true;
  } catch (error) {
    if (error !== killed) throw error;
    return false;
  }
};

describe("migrations that are killed after each commit", () => {
  for (const name of SAMPLES)
    it(`end like an uninterrupted run on ${name}`, async () => {
      const stored = await storedState(name);
      const whole = reopened(stored);
      await run(whole);
      const commands = whole.index - stored.index;
      expect(commands).to.be.above(0);

      let interrupted = stored;
      for (let kills = 0; kills < commands; kills++) {
        expect(await run(interrupted, 1)).to.equal(false);
        interrupted = reopened(interrupted);
      }
      expect(await run(interrupted, 1), "nothing is left to write").to.equal(true);
      expect(contentsOf(interrupted)).to.deep.equal(contentsOf(whole));
    });
});
