import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { silentLogger } from "#base/log.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import {
  createHostShutdown,
  type HostShutdownOptions,
  MOVE_LIMIT_MS,
} from "#node-agent/tasks/shutdown/host-shutdown.ts";

describe("the shutdown of a host", () => {
  const stepsWith = async (moveTasks: HostShutdownOptions["moveTasks"]): Promise<string[]> => {
    const clock = createManualClock();
    const steps: string[] = [];
    const shutdown = createHostShutdown({
      clock,
      logger: silentLogger,
      tasks: { running: () => 1, shutDown: async () => void steps.push("stop") },
      kept: { freeze: () => steps.push("freeze") },
      announce: () => void steps.push("announce"),
      describe: async (): Promise<void> => void steps.push(...shutdown.errors()),
      moveTasks(signal) {
        steps.push("move");
        return moveTasks(signal);
      },
    });
    expect(shutdown.errors()).to.deep.equal([]);
    await Promise.all([shutdown.run(), clock.pass(MOVE_LIMIT_MS)]);
    return steps;
  };
  const withMoves = (count: number): string[] => [
    "announce",
    "host: it is shutting down",
    ...Array(count).fill("move"),
    "freeze",
    "stop",
  ];

  it("refuses new tasks, has its tasks moved, and stops the rest", async () => {
    expect(await stepsWith(async () => {})).to.deep.equal(withMoves(1));
  });

  it("goes on without a leader after some attempts", async () => {
    expect(await stepsWith(() => Promise.reject(new TswarmError("unavailable", "")))).to.deep.equal(withMoves(6));
  });

  it("goes on at once if the managers don't have the call", async () => {
    expect(await stepsWith(() => Promise.reject(new TswarmError("unsupported", "")))).to.deep.equal(withMoves(1));
  });

  it("goes on if the tasks don't move in time", async () => {
    const never = (signal: AbortSignal) => new Promise((_, reject) => signal.addEventListener("abort", reject));
    expect(await stepsWith(never)).to.deep.equal(withMoves(1));
  });
});
