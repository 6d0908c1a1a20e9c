import { expect } from "chai";
import { followViews } from "#node-agent/cluster/session/follow-views.ts";
import { applyAssignments, emptyView, unknownView, type View } from "#node-agent/cluster/session/view.ts";
import { Assignments, Assignments_Kind } from "#proto/gen/dispatcher.ts";

describe("node views", () => {
  const complete = (...ids: readonly string[]) =>
    Assignments.fromPartial({
      kind: Assignments_Kind.COMPLETE,
      sequence: 1,
      put: ids.map((id) => ({ key: `task/${id}`, item: { $case: "task", value: { id } } })),
    });
  const follow = (last: View) => {
    const seen: string[] = [];
    let view = last;
    const kept = {
      current: () => view,
      apply: (message: Assignments) => (view = applyAssignments(view === unknownView ? emptyView : view, message)),
      correct: (corrected: View) => void (view = corrected),
      forget: () => void (view = emptyView),
    };
    const follower = followViews(kept, ({ tasks }, applied) => {
      seen.push([...tasks.keys()].join());
      applied();
    });
    return { seen, follower };
  };

  it("begin with the last one of the previous process, also if a manager is faster", () => {
    const { seen, follower } = follow(applyAssignments(emptyView, complete("a", "b")));
    let applied = 0;
    follower.apply(complete("b"), () => applied++);
    follower.resume(true);
    expect([seen, applied]).to.deep.equal([["a,b", "b"], 1]);
  });

  it("begin with the first message if there is no last one", () => {
    const { seen, follower } = follow(unknownView);
    follower.resume(true);
    follower.apply(complete("a"), () => {});
    expect(seen).to.deep.equal(["a"]);
  });

  it("are empty on a node that is in no cluster, also if it has lost its identity", () => {
    for (const last of [unknownView, applyAssignments(emptyView, complete("a"))]) {
      const { seen, follower } = follow(last);
      follower.resume(false);
      expect(seen).to.deep.equal([""]);
    }
  });
});
