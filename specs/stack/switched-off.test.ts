import { expect } from "chai";
import { parseStack } from "#specs/stack/testing/parse-stack.ts";

const parse = (service, volume) =>
  parseStack(`services: { db: { image: db, volumes: [data:/d], ${service} } }\nvolumes: { data: { ${volume} } }`, {
    name: "s",
  });

describe("an extension", () => {
  it("is turned off by false", () => {
    const parsed = parse("x-canary: false, x-autoscale: off, x-request-log: false", "");
    expect(parsed).to.deep.include({ services: parse("", "").services, warnings: [] });
  });

  for (const [service, volume, field] of [
    ["", "x-backup: true", "volumes.data.x-backup"],
    ["", "x-backup: [nightly]", "volumes.data.x-backup"],
    ["x-canary: true", "", "services.db.x-canary"],
    ["x-request-log: { format: json }", "", "services.db.x-request-log"],
  ])
    it(`is refused with a value of another shape: ${service}${volume}`, () =>
      expect(() => parse(service, volume)).to.throw(field));
});
