import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { parseStack } from "#specs/stack/testing/parse-stack.ts";

/** The services a, b, … with these keys, and the volumes v and w. */
const parse = (...keys: string[]) => {
  const lines = keys.map((text, i) => `  ${String.fromCharCode(97 + i)}: { image: i, ${text} }`);
  return parseStack(`services:\n${lines.join("\n")}\nvolumes: { v: , w: }`, { name: "s" }).services;
};
/** The mounts of the service a, such as "s_v:/data:ro". */
const mounts = (...keys: string[]): string[] =>
  parse(...keys)[0]!.task!.container!.mounts.map(
    ({ source, target, readOnly }) => `${source}:${target}${readOnly ? ":ro" : ""}`,
  );
const refusals = (...keys: string[]): string[] => {
  try {
    parse(...keys);
  } catch (error) {
    return TswarmError.from(error).issues.map(({ field, reason }) => `${field.replace(/, column \d+/, "")}: ${reason}`);
  }
  return [];
};

describe("volumes_from in a stack file", () => {
  const db = "volumes: [v:/data, /srv:/srv:ro, { type: tmpfs, target: /t }], tmpfs: /run";

  it("adds the volumes and bind mounts of another service", () => {
    expect(mounts("volumes_from: [b]", db)).to.deep.equal(["s_v:/data", "/srv:/srv:ro"]);
    expect(mounts("volumes_from: [b:rw]", db)).to.deep.equal(["s_v:/data", "/srv:/srv:ro"]);
    expect(mounts("volumes_from: [b:ro]", db)).to.deep.equal(["s_v:/data:ro", "/srv:/srv:ro"]);
  });

  it("prefers the service's own mounts, then those of later services", () => {
    expect(mounts("volumes: [w:/data], volumes_from: [b]", db)).to.deep.equal(["/srv:/srv:ro", "s_w:/data"]);
    expect(mounts("tmpfs: /data, volumes_from: [b]", db)).to.deep.equal(["/srv:/srv:ro", ":/data"]);
    expect(mounts("volumes_from: [b, c]", db, "volumes: [w:/data]")).to.deep.equal(["s_w:/data", "/srv:/srv:ro"]);
  });

  it("follows a chain of services", () => {
    const chain = ["volumes_from: [b]", "volumes_from: [c:ro], volumes: [w:/w]", db];
    expect(mounts(...chain)).to.deep.equal(["s_v:/data:ro", "/srv:/srv:ro", "s_w:/w"]);
  });

  it("lets the service start after the other one, unless depends_on says something else", () => {
    const dependencies = (keys: string) => parse(keys, db)[0]!.dependsOn;
    const onB = { service: "s_b", completed: false, optional: false, started: true };
    expect(dependencies("volumes_from: [b]")).to.deep.equal([onB]);
    const completed = "depends_on: { b: { condition: service_completed_successfully } }";
    expect(dependencies(`volumes_from: [b], ${completed}`)).to.deep.equal([
      { ...onB, completed: true, started: undefined },
    ]);
  });

  it("names the places of problems", () => {
    const at = "services.a.volumes_from[0], line 2";
    expect(refusals("volumes_from: [b]", "volumes_from: [a]")).to.deep.equal([
      "services.b.volumes_from[0], line 3: the services wait for each other: a, b, a",
    ]);
    expect(refusals("volumes_from: [x]")).to.deep.equal([`${at}: service "x" is not part of the stack`]);
    expect(refusals("volumes_from: [x], depends_on: { x: { required: false } }")).to.deep.equal([
      `${at}: service "x" is not part of the stack`,
    ]);
    expect(refusals("volumes_from: [b:rx]", db)).to.deep.equal([`${at}: "b:rx" is not a service`]);
    expect(refusals("volumes_from: ['container:old:ro']")[0]).to.contain(
      `${at}: a stack can't use the volumes of a single container`,
    );
    expect(refusals("volumes_from: [b]", "volumes: [/cache]")).to.deep.equal([
      `${at}: the volume of b at /cache has no name, so each of its tasks has another one`,
    ]);
    expect(mounts("volumes_from: [b], volumes: [v:/cache]", "volumes: [/cache]")).to.deep.equal(["s_v:/cache"]);
    // Both services have the problem.
    expect(refusals("volumes_from: [b]", "volumes: [v:/]")).to.deep.equal([
      `services.a.volumes_from[0], line 2: "/" can't be a mount point`,
      `services.b.volumes[0], line 3: "/" can't be a mount point`,
    ]);
  });
});
