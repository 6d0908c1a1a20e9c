import { setImmediate } from "node:timers/promises";
import { expect } from "chai";
import { Task } from "#proto/gen/types.ts";
import { withReports } from "./reported-volumes.ts";

it("a task with a new volume is prepared when the managers know of it, and other tasks don't wait", async () => {
  const report = Promise.withResolvers<void>();
  const volumes = withReports(
    () => report.promise,
    (onChange) => ({
      prepare: async ({ id, spec }) => {
        if (id === "first") onChange();
        return { mounts: spec.container.mounts, close: () => {} };
      },
    }),
  );
  const prepared: string[] = [];
  const data = [{ type: "volume", source: "data" }];
  for (const [id, mounts] of Object.entries({ first: data, sharing: data, plain: [] }))
    void volumes.prepare(Task.fromPartial({ id, spec: { container: { mounts } } })).then(() => prepared.push(id));
  await setImmediate();
  expect(prepared).to.deep.equal(["plain"]);
  report.resolve();
  await setImmediate();
  expect(prepared).to.deep.equal(["plain", "first", "sharing"]);
});
