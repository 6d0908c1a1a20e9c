import { expect } from "chai";
import { ServiceSpec } from "#proto/gen/types.ts";
import { readVersions } from "./versions.ts";

const versionsOf = (hidesValues: boolean, containers: object[]) => {
  const specs = containers.map((container) => ServiceSpec.fromPartial({ task: { container } }));
  const control = {
    listServices: async () => ({
      services: [{ service: { id: "s", spec: specs.at(-1), previousSpec: specs.at(-2) } }],
    }),
    listTasks: async () => ({ tasks: specs.map(({ task }, i) => ({ spec: task, specVersion: i + 1 })) }),
    events: () => [{ events: specs.map((_, i) => ({ specVersion: i + 1, user: `user${i + 1}`, source: "" })) }],
  };
  return readVersions(control, "s", { networkName: String, hidesValues });
};

const read = async (hidesValues: boolean, ...containers: object[]): Promise<string[]> =>
  (await versionsOf(hidesValues, containers)).flatMap(({ title, changes }) =>
    changes.map(({ field, before, after }) => `${title}: ${field} ${before} > ${after}`),
  );

describe("the versions of a service in the dashboard", () => {
  it("are the last change, and those that old tasks remember", async () => {
    expect(await read(false, { image: "web:1" })).to.deep.equal([]);
    expect(
      await read(false, { image: "web:1" }, { image: "web:2" }, { image: "web:2", env: { A: "b" } }),
    ).to.deep.equal(["Last change: environment  > A=b", "Version 1 to 2: image web:1 > web:2"]);
  });

  it("name their authors", async () => {
    const versions = await versionsOf(false, [{ image: "web:1" }, { image: "web:2" }, { image: "web:3" }]);
    expect(versions.map(({ author }) => author)).to.deep.equal(["user3", "user2"]);
  });

  it("can hide what may be a password", async () => {
    const container = (image: string, secret: string) => ({
      image,
      env: { KEY: `${secret}=${secret}` },
      labels: { auth: secret },
      args: [`${secret}=x`],
      command: [secret],
      health: { test: ["CMD", secret] },
    });
    const versions = [1, 2, 3].map((n) => container(`web:${n}`, `hunter${n}`));
    const lines = await read(true, ...versions);
    expect(lines).to.have.length((await read(false, ...versions)).length);
    expect(lines.join()).to.include("web:2 > web:3").and.to.include("KEY=(hidden)").and.not.to.include("hunter");
  });
});
