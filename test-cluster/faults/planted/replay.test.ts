// Replays the recorded evidence of all planted cases. `sudo make record-cases` records it again.
import { expect } from "chai";
import { ROWS, TABLE } from "#test-cluster/faults/planted/faults.ts";
import { readRecording } from "#test-cluster/faults/planted/replay/recording.ts";
import { replay } from "#test-cluster/faults/planted/replay/replay.ts";
import { answerOf } from "#test-cluster/faults/planted/rows/row.ts";
import { SIMULATED } from "#test-cluster/faults/planted/simulated.ts";

const expectAnswer = async (answer: string, ...args: Parameters<typeof replay>): Promise<void> => {
  const { diagnosis, missing } = await replay(...args);
  expect(answerOf(diagnosis), `${diagnosis.summary} (${missing.length} calls were not recorded)`).to.equal(answer);
};

describe("tsctl net why, replayed for", () => {
  for (const [group, rows] of Object.entries(TABLE))
    describe(group, () => {
      for (const { name, path, answer } of rows) it(name, () => expectAnswer(answer, path, readRecording(name)));
    });

  describe("simulated faults", () => {
    for (const { name, like, answer, edits, otherwise } of SIMULATED)
      it(name, () => {
        const recording = readRecording(like);
        for (const edit of edits) edit(recording);
        return expectAnswer(answer, ROWS.find((row) => row.name === like)!.path, recording, otherwise);
      });
  });
});
