import { expect } from "chai";
import { ownContainerCalls } from "#node-agent/api/own-containers.ts";
import type { StreamContext } from "#node-agent/api/streams/stream-context.ts";

describe("calls that an agent answers without a manager", () => {
  const names: Readonly<Record<string, string>> = { box: "t1", "web.1": "t2", t2: "t2" };
  const tasks = { idOf: (ref: string) => names[ref] };
  const isAnswered = (ref: string, isManager: boolean): boolean => {
    const calls = ownContainerCalls({ tasks } as unknown as StreamContext, () => isManager);
    return calls.killContainer!({ ref, signal: "HUP" }) !== undefined;
  };

  // A service `web` may have a task with the name of the container web.1. Only managers know that.
  const table: readonly [ref: string, onManager: boolean, onWorker: boolean][] = [
    ["box", true, true],
    ["t2", true, true],
    ["web.1", false, true],
    ["foreign", false, false],
  ];
  for (const [ref, onManager, onWorker] of table)
    it(`${ref}: ${onManager} on managers, ${onWorker} on workers`, () =>
      expect([isAnswered(ref, true), isAnswered(ref, false)]).to.deep.equal([onManager, onWorker]));
});
