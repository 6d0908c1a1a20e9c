import { expect } from "chai";
import { containerSummary, type Surroundings } from "#engine-api/translate/container/summary.ts";
import { Network, Task, TaskState } from "#proto/gen/types.ts";
import { createSummaryCache } from "./summary-cache.ts";

describe("the cache for lists of containers", () => {
  const task = Task.fromPartial({
    id: "t1",
    name: "db",
    spec: {
      container: { imageDigest: "sha256:1", mounts: [{ type: "volume", source: "data", target: "/data" }] },
      networks: [{ target: "n1" }],
    },
    status: { state: TaskState.TASK_RUNNING, startedAt: 1_000 },
  });
  const empty: Surroundings = { networks: new Map(), images: new Map(), volumes: new Map(), now: 2_000 };
  const network = Network.fromPartial({ id: "n1", spec: { annotations: { name: "back" } } });
  const changes: Record<string, { task?: Task; surroundings?: Partial<Surroundings>; otherNames?: string[] }> = {
    time: { surroundings: { now: 3_600_000 } },
    network: { surroundings: { networks: new Map([["n1", network]]) } },
    image: { surroundings: { images: new Map([["sha256:1", { Cmd: ["postgres"] }]]) } },
    volume: { surroundings: { volumes: new Map([["data", "/volumes/data"]]) } },
    link: { otherNames: ["/web/db"] },
    container: { task: { ...task, name: "renamed" } },
  };

  for (const [what, change] of Object.entries(changes))
    it(`shows a change of the ${what}`, () => {
      const encode = createSummaryCache();
      const before = JSON.parse(encode([task], empty, new Map()));
      expect(before).to.deep.equal([containerSummary(task, empty)]);
      const [changed, surroundings] = [change.task ?? task, { ...empty, ...change.surroundings }];
      const names = new Map(change.otherNames && [[task.name, change.otherNames]]);
      const after = JSON.parse(encode([changed], surroundings, names));
      expect(after).to.not.deep.equal(before);
      expect(after).to.deep.equal([containerSummary(changed, surroundings, change.otherNames)]);
    });

  it("does not translate a container again while nothing but the time changes", () => {
    const encode = createSummaryCache();
    let reads = 0;
    const counted = Object.defineProperty({ ...task }, "spec", { get: () => ++reads && task.spec });
    const list = (now: number) => encode([counted, task], { ...structuredClone(empty), now }, new Map());
    list(2_000);
    const first = reads;
    expect(JSON.parse(list(9_000))).to.have.length(2);
    expect(reads).to.equal(first).and.to.be.above(0);
  });
});
