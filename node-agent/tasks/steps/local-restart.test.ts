import { expect } from "chai";
import { type Circumstances, localRestart, mayRestartLocally } from "#node-agent/tasks/steps/local-restart.ts";
import { type DeepPartial, RestartCondition, Task } from "#proto/gen/types.ts";

const { RESTART_ANY, RESTART_NONE, RESTART_ON_FAILURE } = RestartCondition;
const NOW = 100_000;

const taskWith = (fields: DeepPartial<Task>): Task =>
  Task.fromPartial({ serviceId: "s", serviceTraits: {}, ...fields });

describe("restarts of a service's task without managers", () => {
  const onFailure = { spec: { restart: { condition: RESTART_ON_FAILURE } } };
  const twice = (windowMs = 0) => ({ spec: { restart: { condition: RESTART_ANY, maxAttempts: 2, windowMs } } });
  const volume = (driverOpts: Record<string, string>, readOnly = false) => ({
    spec: { container: { mounts: [{ type: "volume", source: "v", driverOpts, readOnly }] } },
  });
  const pinned = { spec: { networks: [{ ipv4: ["10.1.0.9"] }] } };
  const boot = { end: "node restart" } as const;
  const table: [string, DeepPartial<Task>, Partial<Circumstances>, boolean][] = [
    ["after a failure", {}, {}, true],
    ["after a success", {}, { end: "success" }, true],
    ["on-failure after a failure", onFailure, {}, true],
    ["on-failure after a success", onFailure, { end: "success" }, false],
    ["none", { spec: { restart: { condition: RESTART_NONE } } }, boot, false],
    ["a job", { ...onFailure, serviceTraits: { isJob: true } }, { isOnlyManager: true }, false],
    ["what may be a job of an earlier manager", { ...onFailure, serviceTraits: undefined }, {}, false],
    ["what can't be a job of an earlier manager", { ...twice(), serviceTraits: undefined }, {}, true],
    ["a standalone container", { serviceId: "" }, {}, false],
    ["attempts that the managers have used up", { ...twice(), attempts: 2 }, {}, false],
    ["attempts that the node has used up", { ...twice(), status: { attempts: { count: 2 } } }, {}, false],
    ["no attempts left, after a boot", { ...twice(), attempts: 2 }, boot, true],
    ["attempts before the window", { ...twice(10), attempts: 2, attemptsSince: NOW - 10 }, {}, true],
    ["without its secrets", {}, { hasFiles: false, isOnlyManager: true }, false],
    ["a local volume", volume({}), boot, true],
    ["a shared volume", volume({ type: "nfs" }), {}, false],
    ["a shared volume that is only read", volume({ type: "nfs" }, true), {}, true],
    ["a shared volume on the only manager", volume({ type: "nfs" }), { isOnlyManager: true }, true],
    ["a pinned address after a crash", pinned, {}, true],
    ["a pinned address after a boot", pinned, boot, false],
    ["a pinned address after a boot of the only manager", pinned, { ...boot, isOnlyManager: true }, true],
  ];
  for (const [name, fields, given, expected] of table)
    it(`${expected ? "yes" : "no"}: ${name}`, () => {
      const circumstances: Circumstances = { end: "failure", now: NOW, hasFiles: true, isOnlyManager: false, ...given };
      expect(mayRestartLocally(taskWith(fields), circumstances)).to.equal(expected);
    });

  it("wait for the rest of the delay and count, except after a boot", () => {
    const task = taskWith({ spec: { restart: { delayMs: 5_000 } }, attempts: 1, attemptsSince: 7 });
    expect(localRestart(task, "failure", NOW - 3_000, NOW)).to.deep.equal({
      delayMs: 2_000,
      attempts: { count: 2, since: 7 },
    });
    expect(localRestart(task, "failure", 0, NOW).delayMs).to.equal(100);
    expect(localRestart(task, "node restart", NOW, NOW)).to.deep.equal({
      delayMs: 0,
      attempts: { count: 1, since: 7 },
    });
  });
});
