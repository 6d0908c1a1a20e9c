import { setTimeout } from "node:timers/promises";
import { expect } from "chai";
import { createQueue } from "#base/queue.ts";
import { polledAnswers } from "#engine-api/http/polled-answers.ts";
import { nodeRoutes } from "#engine-api/routes/nodes.ts";
import { fakeApi } from "#engine-api/testing/fake-api.ts";
import type { WatchRequest } from "#proto/gen/control.ts";

describe("answers to clients that poll", () => {
  it("follow the cluster's settings too, because nodes are listed with its CA", async () => {
    const tables: string[] = [];
    const watch = ({ selectors }: WatchRequest) => {
      tables.push(...selectors.map(({ table }) => table));
      return [];
    };
    await polledAnswers(fakeApi({ control: { watch } })).get("/nodes", () => ({}));
    expect(tables).to.include.members(["cluster", "node"]);
  });

  it("show that a manager has become reachable, which changes nothing in the cluster's state", async () => {
    const changes = createQueue<object>(() => 1);
    const answers = polledAnswers(fakeApi({ control: { watch: () => changes } }));
    const { path, keptMs } = nodeRoutes.find(({ isPolled }) => isPolled)!;
    const poll = async (body: string) => ((await answers.get(path, () => ({ body }), keptMs)) as { body: string }).body;
    await poll("unreachable");
    changes.push({});
    await setTimeout(0);
    await poll("unreachable");
    expect(await poll("reachable")).to.equal("unreachable");
    await setTimeout(keptMs);
    expect(await poll("reachable")).to.equal("reachable");
    changes.end();
  });

  it("are kept until the cluster changes", async () => {
    const changes = createQueue<object>(() => 1);
    const api = fakeApi({ control: { watch: () => changes } });
    const answers = polledAnswers(api);
    expect(polledAnswers({ ...api })).to.equal(answers);
    let asked = 0;
    const poll = async () => (await answers.get("/tasks", () => ({ body: ++asked }))) as { body: number };
    const settle = () => new Promise((resolve) => setImmediate(resolve));

    // Nothing is kept before the changes arrive.
    expect([(await poll()).body, (await poll()).body]).to.deep.equal([1, 2]);
    changes.push({});
    await settle();
    expect([(await poll()).body, (await poll()).body, (await poll()).body]).to.deep.equal([3, 3, 3]);
    changes.push({});
    await settle();
    expect((await poll()).body).to.equal(4);
    answers.forget();
    expect([(await poll()).body, (await poll()).body]).to.deep.equal([5, 5]);

    // An answer that was created before a change is not kept.
    const slow = answers.get("/nodes", async () => {
      answers.forget();
      return { body: "old" };
    });
    expect(await slow).to.deep.equal({ body: "old" });
    expect(await answers.get("/nodes", () => ({ body: "new" }))).to.deep.equal({ body: "new" });

    // Clients that ask for something else each time don't fill the memory.
    for (let i = 0; i < 100; i++) await answers.get(`/nodes?${i}`, () => ({}));
    expect((await answers.get("/nodes", () => ({ body: "newer" }))) as object).to.deep.equal({ body: "newer" });

    changes.end();
    await settle();
    expect([(await poll()).body, (await poll()).body]).to.deep.equal([6, 7]);
  });
});
