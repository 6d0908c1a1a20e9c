import { expect } from "chai";
import { findContainer, untilKnown } from "#engine-api/routes/container/find-container.ts";
import { fakeApi } from "#engine-api/testing/fake-api.ts";
import { Task } from "#proto/gen/types.ts";

describe("a request that has changed a container", () => {
  const named = (name: string, version: number): Task => Task.fromPartial({ id: "t1", name, meta: { version } });

  for (const [what, known, expected] of [
    ["waits until the node knows the change", [named("old", 1), named("new", 2), named("later", 3)], 2],
    ["ends when another client's change has overtaken it", [named("old", 1), named("other", 3), named("later", 4)], 2],
    ["does not wait if nothing is different for the node", [named("new", 1), named("later", 3)], 1],
  ] as const)
    it(what, async () => {
      let read = 0;
      const watchContainers = async function* () {
        for (const task of known) {
          read++;
          yield { task };
        }
      };
      const api = fakeApi({ local: { watchContainers } });
      await untilKnown(api, named("new", 2), ({ name }) => name, new AbortController().signal);
      expect(read).to.equal(expected);
    });
});

describe("an empty name", () => {
  for (const ref of ["", "/"])
    it(`selects no container: "${ref}"`, async () => {
      const api = fakeApi({ local: { listContainers: async () => ({ tasks: [Task.fromPartial({})] }) } });
      expect(await findContainer(api, ref).catch((error) => error)).to.include({ code: "invalid" });
    });
});
