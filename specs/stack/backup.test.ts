import { expect } from "chai";
import { checkServiceSpec } from "#specs/service.ts";
import { serviceChanges } from "#specs/spec-changes.ts";
import { parseStack } from "#specs/stack/testing/parse-stack.ts";

const parse = (volume, mounts = "[data:/data]") =>
  parseStack(`services:\n  db: { image: db, volumes: ${mounts} }\nvolumes:\n  data: ${volume}\n`, { name: "s" });

describe("x-backup", () => {
  it("becomes a setting of the services with the volume, which plans show", () => {
    const [spec] = parse('{ x-backup: { schedule: "@daily", keep: { daily: 7 }, before: dump > /data/d } }').services;
    const after = 's_data: @daily, pause, keep daily 7, before ["/bin/sh","-c","dump > /data/d"]';
    expect(serviceChanges(String, parse("{}").services[0], spec)).to.deep.equal([
      { field: "x-backup", before: "", after },
    ]);
  });

  it("ends with the mount", () => {
    const [spec] = parse('{ external: true, x-backup: { schedule: "@daily" } }').services;
    expect(checkServiceSpec(spec).backups[0].volume).to.equal("data");
    expect(checkServiceSpec({ ...spec, task: parse("{}", "[]").services[0].task }).backups).to.deep.equal([]);
  });

  it("excludes a volume with false, also one of a server", () => {
    const { services, warnings } = parse("{ x-backup: false }");
    const changes = serviceChanges(String, parse("{}").services[0], checkServiceSpec(services[0]));
    expect(changes).to.deep.include({ field: "x-backup", before: "", after: "s_data: false" });
    expect(warnings).to.deep.equal([]);
    expect(parse('{ x-backup: false, driver_opts: { type: nfs, device: ":/x" } }').services[0].backups).to.eql([]);
  });

  it("is read from mounts, where it comes before that of the volume", () => {
    const mounts = `[{ type: bind, source: /srv/media, target: /m, x-backup: false },
      { type: volume, target: /a, x-backup: { consistent: none } },
      { type: volume, source: data, target: /d, x-backup: { consistent: stop } }]`;
    const spec = checkServiceSpec(parse("{ x-backup: false }", mounts).services[0]);
    expect(spec.backups.map(({ volume, consistent, isExcluded }) => `${volume} ${isExcluded ?? consistent}`)).to.eql([
      "/m true",
      "/a none",
      "s_data stop",
    ]);
    expect(() => parse("{}", "[{ type: tmpfs, target: /t, x-backup: {} }]")).to.throw("no data on a node");
  });

  it("warns if it saves nothing", () => {
    expect(parse('{ x-backup: { schedule: "@daily" } }', "[]").warnings.join()).to.include("no service mounts it");
  });

  for (const [volumes, warning] of [
    ['{ name: "d-{{.Task.ID}}", x-backup: { schedule: "@daily" } }', "each task gets a new volume"],
    ['{ x-backup: { schedule: "@hourly" } }\n  b: { name: s_data, x-backup: { schedule: "@daily" } }', "only the last"],
  ])
    it(`warns that it has no effect in ${volumes}`, () => expect(parse(volumes).warnings.join()).to.include(warning));

  for (const [volume, error] of [
    ["{ x-backup: { schedule: daily } }", /x-backup.schedule.*five fields/],
    ['{ x-backup: { schedule: "0 0 30 2 *" } }', /x-backup.schedule/],
    ["{ x-backup: { shedule: daily } }", /shedule/],
    ["{ x-backup: { keep: { daily: 0 } } }", /x-backup.keep.*keeps no snapshot/],
    ["{ x-backup: { keep: { daily: 1000000 } } }", /keep.daily.*at most/],
    ["{ x-backup: { keep: 7 } }", /x-backup.keep/],
    ["{ x-backup: { consistent: yes } }", /pause, stop, none/],
    ["{ x-backup: {}, driver_opts: { type: tmpfs, device: tmpfs } }", /not on a node/],
  ])
    it(`refuses ${volume}`, () => expect(() => parse(volume)).to.throw(error));
});
