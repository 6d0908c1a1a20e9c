import { expect } from "chai";
import { ServiceSpec } from "#proto/gen/types.ts";
import { serviceChanges, withoutValues } from "#specs/spec-changes.ts";

describe("changes of a service", () => {
  it("are found in linear time", () => {
    const specWith = (value: string): ServiceSpec => {
      const env = Object.fromEntries(Array.from({ length: 30_000 }, (_, i) => [`V${i}`, value]));
      return ServiceSpec.fromPartial({ task: { container: { env } } });
    };
    // With a quadratic time, this would take minutes.
    const changes = serviceChanges((id) => id, specWith("a"), specWith("b"));
    expect(changes).to.have.length(30_000);
    expect(changes[0]).to.deep.equal({ field: "environment", before: "V0=a", after: "V0=b" });
  });
});

describe("a change without values", () => {
  const hidden = (spec) =>
    serviceChanges(String, ServiceSpec.fromPartial({}), ServiceSpec.fromPartial(spec)).map(
      (change) => withoutValues(change).after,
    );

  it("has the harmless beginning of mounts, options and backups", () => {
    const mounts = [{ type: "volume", source: "a", target: "/a", driverOpts: { o: "user=u,password=hunter2" } }];
    const container = { mounts, logging: { options: { token: "hunter2" } } };
    const texts = hidden({ task: { container }, backups: [{ volume: "a", before: ["dump", "-phunter2"] }] }).join("\n");
    expect(texts)
      .to.match(/target=\/a.*token=\(hidden\).*before \(hidden\)/s)
      .and.not.include("hunter2");
  });

  it("hides a field that it does not know", () => {
    expect(withoutValues({ field: "x-new", before: "", after: "a" })).to.include({ before: "", after: "(hidden)" });
  });
});
