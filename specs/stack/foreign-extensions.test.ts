import { expect } from "chai";
import { parseStack } from "./parse.ts";

const parse = (service, volume) =>
  parseStack(`services: { db: { image: db, volumes: [data:/d], ${service} } }\nvolumes: { data: { ${volume} } }`, {
    name: "s",
  });

describe("an extension with a value of another shape", () => {
  for (const [service, volume, ignored] of [
    ["", "x-backup: true", "volumes.data.x-backup"],
    ["", "x-backup: [nightly]", "volumes.data.x-backup"],
    ["", "x-backup: false"],
    ["x-canary: false, x-autoscale: off, x-request-log: false", ""],
    ["x-canary: true", "", "services.db.x-canary"],
    ["x-request-log: { format: json }", "", "services.db.x-request-log"],
  ])
    it(`has no effect: ${service}${volume}`, () => {
      const { services, warnings } = parse(service, volume);
      expect(services).to.deep.equal(parse("", "").services);
      expect(warnings.map((text) => text.split(":")[0])).to.deep.equal(ignored ? [`Ignoring ${ignored}`] : []);
    });
});

describe("a top-level x-ship-files of another tool", () => {
  for (const value of ["[a]", "&files { a: b }", "rsync"])
    it(`is ignored with a warning: ${value}`, () => {
      const { warnings } = parseStack(`x-ship-files: ${value}\nservices: { a: { image: a } }`, { name: "s" });
      expect(warnings.join()).to.include("Ignoring x-ship-files");
    });
});
