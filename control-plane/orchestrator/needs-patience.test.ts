import { expect } from "chai";
import { needsPatience } from "#control-plane/orchestrator/needs-patience.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { Service, ServiceMode, Task, TaskState } from "#proto/gen/types.ts";

const job = Service.fromPartial({ spec: { serviceMode: ServiceMode.REPLICATED_JOB } });
const state = { get: (_table, id) => (id === "job" ? job : undefined) } as Pick<ReadTx, "get">;
const mounting = (type: string, readOnly: boolean) => ({
  spec: { container: { mounts: [{ type, readOnly, source: type === "bind" ? "/srv/db" : "data", target: "/data" }] } },
});

describe("tasks that need patience with their node", () => {
  for (const [what, fields, expected] of [
    ["a job", { serviceId: "job" }, true],
    ["a standalone container", { serviceId: "" }, true],
    ["one with a volume", mounting("volume", true), true],
    ["one with a writable bind", mounting("bind", false), true],
    ["one with a read-only bind", mounting("bind", true), false],
    ["one with a tmpfs", mounting("tmpfs", false), false],
    ["a finished job", { serviceId: "job", status: { state: TaskState.TASK_COMPLETE } }, false],
  ] as const)
    it(`${expected ? "include" : "exclude"} ${what}`, () => {
      expect(needsPatience(state, Task.fromPartial({ serviceId: "web", ...fields }))).to.equal(expected);
    });
});
