import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { httpError } from "#diagnosis/paths/causes/server/replies.ts";
import { failingUpstream } from "#diagnosis/paths/gather/upstream.ts";
import { FlowsResponse } from "#proto/gen/control.ts";

describe("the search for a server's failing connections", () => {
  const notesWith = async (flows) => {
    const task = { name: "web.1", serviceId: "s", nodeId: "n" };
    const evidence = { path: { servers: [{ name: task.name, task }] }, notes: [] };
    const problem = { ...httpError.report({ subject: "web", reason: "", remedy: "" }), place: { task: task.name } };
    const exam = { control: { flows }, signal: new AbortController().signal };
    expect(await failingUpstream(exam, evidence, problem)).to.equal(undefined);
    return evidence.notes;
  };

  it("says so if the server's node can't count", async () => {
    const notes = await notesWith(async function* () {
      yield FlowsResponse.fromPartial({ nodeId: "other", error: "of another node" });
      yield FlowsResponse.fromPartial({ nodeId: "n", error: "the kernel lacks BPF" });
    });
    expect(notes).to.deep.equal(["The connections of web.1 itself were not examined: the kernel lacks BPF"]);
  });

  for (const code of ["unsupported", "internal"])
    it(`keeps the diagnosis if the managers fail with "${code}"`, async () => {
      const notes = await notesWith(() => {
        throw new TswarmError(code, "no flows");
      });
      expect(notes).to.deep.equal(["The connections of web.1 itself were not examined: no flows"]);
    });
});
