import { expect } from "chai";
import { isRestarted, restartDelay } from "#node-agent/tasks/steps/restart.ts";
import { RestartCondition, RestartPolicy } from "#proto/gen/types.ts";

const { RESTART_NONE, RESTART_ON_FAILURE, RESTART_ANY, RESTART_UNLESS_STOPPED } = RestartCondition;

describe("restart policies of standalone containers", () => {
  const table: [RestartCondition, maxAttempts: number, exitCode: number, restarts: number, boolean][] = [
    [RESTART_NONE, 0, 1, 0, false],
    [RESTART_ON_FAILURE, 0, 0, 0, false],
    [RESTART_ON_FAILURE, 0, 1, 99, true],
    [RESTART_ON_FAILURE, 2, 1, 1, true],
    [RESTART_ON_FAILURE, 2, 1, 2, false],
    [RESTART_ANY, 0, 0, 99, true],
    [RESTART_UNLESS_STOPPED, 0, 0, 99, true],
  ];
  for (const [condition, maxAttempts, exitCode, restarts, expected] of table)
    it(`${condition}:${maxAttempts} after exit code ${exitCode} and ${restarts} restarts: ${expected}`, () =>
      expect(isRestarted(RestartPolicy.fromPartial({ condition, maxAttempts }), exitCode, restarts)).to.equal(
        expected,
      ));

  it("double their delays up to a minute, and begin again after a steady run", () => {
    const delays = [0];
    for (let i = 0; i < 11; i++) delays.push(restartDelay(delays.at(-1)!, 1));
    expect(delays.slice(1, 5)).to.deep.equal([100, 200, 400, 800]);
    expect(delays.at(-1)).to.equal(60_000);
    expect(restartDelay(60_000, 10_000)).to.equal(100);
  });
});
