import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmdirSync,
  rmSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import type { Clock } from "#base/clock.ts";
import { applyAssignments, emptyView, loadView, saveView, unknownView } from "#node-agent/cluster/session/view.ts";
import { openViewStore } from "#node-agent/cluster/session/view-store.ts";
import { Assignments, Assignments_Kind } from "#proto/gen/dispatcher.ts";

const task = (id: string) => ({ key: `task/${id}`, item: { $case: "task" as const, value: { id } } });
const endpoint = (id: string) => ({
  key: `endpoint/n/${id}`,
  item: { $case: "endpoint" as const, value: { taskId: id } },
});
const message = (appliesTo: number, more: Parameters<typeof Assignments.fromPartial>[0]) => {
  const sent = Assignments.fromPartial({
    kind: Assignments_Kind.INCREMENTAL,
    appliesTo,
    sequence: appliesTo + 1,
    ...more,
  });
  return Assignments.decode(Assignments.encode(sent).finish());
};

describe("view", () => {
  it("applies changes in order, and refuses a message after a gap", () => {
    let view = applyAssignments(
      emptyView,
      message(0, { kind: Assignments_Kind.COMPLETE, put: [task("a"), endpoint("x")] }),
    );
    view = applyAssignments(view, message(1, { put: [task("b")], remove: ["endpoint/n/x"] }));
    expect([...view.tasks.keys()]).to.deep.equal(["a", "b"]);
    expect(view.endpoints.size).to.equal(0);
    expect(() => applyAssignments(view, message(1, {}))).to.throw(/apply to 1, the view is at 2/);
    expect(() => applyAssignments(view, message(3, {}))).to.throw(/apply to 3/);
    view = applyAssignments(view, message(0, { kind: Assignments_Kind.COMPLETE, put: [task("c")] }));
    expect([...view.tasks.keys()]).to.deep.equal(["c"]);
  });
});

describe("kept view", () => {
  let dir: string;
  let path: string;
  let timers: (() => void)[];
  const clock: Clock = {
    now: () => 0,
    monotonic: () => 0,
    after: (_ms, callback) => {
      timers.push(callback);
      return () => {
        timers = timers.filter((t) => t !== callback);
      };
    },
  };
  beforeEach(() => {
    dir = mkdtempSync(join(tmpdir(), "view-"));
    path = join(dir, "view.bin");
    timers = [];
  });
  afterEach(() => rmSync(dir, { recursive: true }));

  it("saves a changed policy at once", () => {
    const put = [{ key: "workload/db", item: { $case: "workload", value: { id: "db", policy: { allowFrom: {} } } } }];
    openViewStore(path, clock).apply(message(0, { kind: Assignments_Kind.COMPLETE, put }));
    expect(loadView(path).workloads.get("db").policy.allowFrom).to.eql({ rules: [] });
  });

  it("saves nothing after it was frozen", () => {
    const kept = openViewStore(path, clock);
    kept.apply(message(0, { kind: Assignments_Kind.COMPLETE, put: [task("a")] }));
    kept.apply(message(1, { put: [endpoint("a")] }));
    kept.freeze();
    kept.apply(message(2, { remove: ["endpoint/n/a"] }));
    kept.flush();
    expect([kept.current().endpoints.size, loadView(path).endpoints.size]).to.deep.equal([0, 1]);
  });

  it("saves a new network immediately, and tasks and other changes later in one write", () => {
    const kept = openViewStore(path, clock);
    const network = { key: "network/n", item: { $case: "network", value: { id: "n" } } } as const;
    kept.apply(message(0, { kind: Assignments_Kind.COMPLETE, put: [network, task("a")] }));
    kept.apply(message(1, { put: [endpoint("x")] }));
    kept.apply(message(2, { put: [task("b")], remove: ["task/a"] }));
    expect([...loadView(path).items.keys()]).to.deep.equal(["network/n", "task/a"]);
    expect(timers).to.have.length(1);
    timers[0]!();
    expect([...loadView(path).tasks.keys()]).to.deep.equal(["b"]);
    kept.apply(message(3, { put: [endpoint("z")] }));
    kept.flush();
    expect(openViewStore(path, clock).current()).to.deep.equal(kept.current());
  });

  it("retries a failed write, and applies further changes meanwhile", () => {
    const kept = openViewStore(path, clock);
    kept.apply(message(0, { kind: Assignments_Kind.COMPLETE, put: [task("a")] }));
    kept.apply(message(1, { put: [endpoint("x")] }));
    // A folder with the name of the temporary file makes the write fail.
    mkdirSync(`${path}.new`);
    timers[0]!();
    expect(readdirSync(dir)).to.deep.equal(["view.bin.new", "view.bin.spare"]);
    kept.apply(message(2, { put: [endpoint("y")] }));
    rmdirSync(`${path}.new`);
    timers.at(-1)!();
    expect(loadView(path).endpoints.size).to.equal(2);
  });

  describe("on a full disk", () => {
    const open = () => openViewStore(path, clock, join(dir, "spare.bin"));
    const policyOf = (id: string) => [{ key: `workload/${id}`, item: { $case: "workload", value: { id } } }];
    let kept: ReturnType<typeof open>;
    beforeEach(() => {
      kept = open();
      kept.apply(message(0, { kind: Assignments_Kind.COMPLETE, put: policyOf("old") }));
      mkdirSync(`${path}.part`);
      kept.apply(message(1, { put: policyOf("new") }));
      rmdirSync(`${path}.part`);
    });

    it("gives the next agent the newest policies, which saves them when there is space", () => {
      expect(open().current().workloads).to.have.keys("old", "new");
      timers.at(-1)!();
      expect(readdirSync(dir)).to.deep.equal(["view.bin"]);
      expect(loadView(path).workloads).to.have.keys("old", "new");
    });

    it("leaves no older policies for the next boot", () => {
      rmSync(join(dir, "spare.bin"));
      expect(open().current()).to.equal(unknownView);
    });

    it("keeps the file if a new session brings the same policies", () => {
      kept.flush();
      mkdirSync(`${path}.part`);
      const put = [...policyOf("new"), ...policyOf("old"), task("a")];
      const complete = Assignments.encode(message(0, { kind: Assignments_Kind.COMPLETE, put })).finish();
      kept.apply(Assignments.decode(complete));
      expect(loadView(path).workloads).to.have.keys("old", "new");
    });

    it("ignores a spare file that is older than the saved view", () => {
      saveView(path, applyAssignments(emptyView, message(0, { put: policyOf("old") })));
      utimesSync(join(dir, "spare.bin"), 1, 1);
      expect(open().current().workloads).to.have.keys("old");
    });

    it("leaves no copy when the node leaves", () => {
      kept.forget();
      expect(readdirSync(dir)).to.deep.equal([]);
    });
  });

  it("is distinguished from an empty one when its file is damaged or missing", () => {
    expect(openViewStore(path, clock).current()).to.equal(unknownView);
    const kept = openViewStore(path, clock);
    kept.apply(message(0, { kind: Assignments_Kind.COMPLETE, put: [task("a"), task("b")] }));
    kept.flush();
    const bytes = readFileSync(path);
    for (const damaged of [bytes.subarray(0, -1), bytes.map((byte) => byte ^ 1), Buffer.alloc(0), Buffer.alloc(4)]) {
      writeFileSync(path, damaged);
      expect(openViewStore(path, clock).current()).to.equal(unknownView);
    }
  });

  it("is deleted when the node leaves, also if a write was pending", () => {
    const kept = openViewStore(path, clock);
    kept.apply(message(0, { kind: Assignments_Kind.COMPLETE, put: [endpoint("x")] }));
    kept.forget();
    expect(timers).to.deep.equal([]);
    kept.flush();
    expect(readdirSync(dir)).to.deep.equal([]);
    expect(kept.current()).to.equal(emptyView);
  });
});
