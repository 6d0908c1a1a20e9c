import { expect } from "chai";
import { silentLogger } from "#base/log.ts";
import { LARGE_LEADER_HEAP_GROWTH } from "#base/node/manager-heap.ts";
import { MIN_SESSIONS, saveConnectionMemory } from "#control-plane/manager/connection-memory.ts";

describe("saving the memory of connections", () => {
  it("begins when there are many sessions", () => {
    let sessions = MIN_SESSIONS - 1;
    const calls: string[] = [];
    const release = (): void => void calls.push("release");
    const setFlag = (flag: string): void => void calls.push(flag);
    const beforeBuffer = saveConnectionMemory(() => sessions, silentLogger, release, setFlag);
    beforeBuffer();
    expect(calls).to.deep.equal([]);
    sessions++;
    beforeBuffer();
    beforeBuffer();
    expect(calls).to.deep.equal([LARGE_LEADER_HEAP_GROWTH, "release", "release"]);
  });

  it("warns once if the native code can't be loaded", () => {
    const warnings: string[] = [];
    const logger = { ...silentLogger, warn: (message: string) => void warnings.push(message) };
    const release = (): void => {
      throw new Error("no koffi");
    };
    const setFlag = (): void => {};
    const beforeBuffer = saveConnectionMemory(() => MIN_SESSIONS, logger, release, setFlag);
    beforeBuffer();
    beforeBuffer();
    expect(warnings).to.have.length(1);
  });
});
