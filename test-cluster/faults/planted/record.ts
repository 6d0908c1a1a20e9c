// Plants cases in real clusters, and records their evidence for replay.test.ts.
// Usage: record.ts [PATTERN]. Without a pattern it records all cases, and deletes the recordings of former ones.
import { fork } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { ControlDefinition } from "#proto/gen/control.ts";
import { createClient, openChannel } from "#proto/rpc/client.ts";
import { ROWS } from "#test-cluster/faults/planted/faults.ts";
import {
  fileNameOf,
  RECORDINGS,
  readRecording,
  record,
  writeRecording,
} from "#test-cluster/faults/planted/replay/recording.ts";
import { askWhy, replay } from "#test-cluster/faults/planted/replay/replay.ts";
import { answerOf, type Row } from "#test-cluster/faults/planted/rows/row.ts";
import { startSite } from "#test-cluster/faults/planted/site.ts";
import { judgeDiagnosis, whilePlanted } from "#test-cluster/faults/planted/trial.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

/** The numbers of the clusters that work side by side. */
const CLUSTERS = [208, 242, 249];
/** Fewer cases don't pay for the start of another cluster. */
const CASES_PER_CLUSTER = 6;
const ATTEMPTS = 2;

const recordRow = async (site: TestCluster, row: Row): Promise<string> => {
  // Simulated time would stall the timers of a channel that stays open.
  const channel = openChannel(`unix:${site.node("node1").socket}`);
  const control = createClient(ControlDefinition, channel);
  const ask = () => record(control, (recorded) => askWhy(recorded, row.path));
  const { requestsWork, result, recording } = await whilePlanted(site, row, ask).finally(() => channel.close());
  judgeDiagnosis(row, requestsWork, result);
  writeRecording(row.name, recording, site.layout.dir);
  const { diagnosis } = await replay(row.path, readRecording(row.name));
  if (answerOf(diagnosis) !== answerOf(result)) throw new Error(`the replay answers "${answerOf(diagnosis)}"`);
  return `${answerOf(result)} (${recording.tookMs} ms)`;
};

const recordRows = async (number: number, rows: readonly Row[]): Promise<void> => {
  const site = await startSite(`tswrec${number}`, number);
  try {
    for (const row of rows)
      for (let attempt = 1; attempt <= ATTEMPTS; attempt++)
        try {
          console.log(`ok      ${row.name}: ${await recordRow(site, row)}`);
          break;
        } catch (error) {
          console.log(`${attempt < ATTEMPTS ? "again " : "FAILED"}  ${row.name}: ${(error as Error).message}`);
          if (attempt === ATTEMPTS) process.exitCode = 1;
        }
  } finally {
    await site.down();
  }
};

const [pattern = "", share] = process.argv.slice(2);
const chosen = ROWS.filter(({ name }) => new RegExp(pattern).test(name));
const clusters = CLUSTERS.slice(0, Math.ceil(chosen.length / CASES_PER_CLUSTER));
if (chosen.length === 0) throw new Error(`no case has a name that matches ${pattern}`);
if (share !== undefined) {
  const own = chosen.filter((_, i) => i % clusters.length === Number(share));
  await recordRows(clusters[Number(share)]!, own);
} else {
  mkdirSync(RECORDINGS, { recursive: true });
  const used = new Set(ROWS.map(({ name }) => fileNameOf(name)));
  if (pattern === "") for (const file of readdirSync(RECORDINGS)) if (!used.has(file)) rmSync(join(RECORDINGS, file));
  const exits = await Promise.all(clusters.map((_, i) => once(fork(import.meta.filename, [pattern, `${i}`]), "exit")));
  process.exitCode = Number(exits.some(([code]) => code !== 0));
}
