import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { RestartCondition } from "#proto/gen/types.ts";
import { parseStack } from "#specs/stack/testing/parse-stack.ts";

/** The specs of the services a, b, … with these keys. */
const specs = (...keys: string[]) => {
  const lines = keys.map((text, i) => `  ${String.fromCharCode(97 + i)}: { image: i, ${text} }`);
  return parseStack(`services:\n${lines.join("\n")}`, { name: "s" }).services;
};
const refusals = (...keys: string[]): string[] => {
  try {
    specs(...keys);
  } catch (error) {
    return TswarmError.from(error).issues.map(({ field, reason }) => `${field.replace(/, column \d+/, "")}: ${reason}`);
  }
  return [];
};

describe("depends_on in a stack file", () => {
  it("is a list or has conditions", () => {
    const dependency = (service: string, more = {}) => ({
      service,
      completed: false,
      optional: false,
      started: undefined,
      ...more,
    });
    const conditions = [
      "c: { condition: service_healthy }",
      "d: { condition: service_completed_successfully }",
      "e: { condition: service_started, required: false }",
      "gone: { required: false }",
    ];
    const [a, b] = specs("depends_on: [b, c]", `depends_on: { ${conditions.join(", ")} }`, "", "", "");
    expect(a!.dependsOn).to.deep.equal([dependency("s_b", { started: true }), dependency("s_c", { started: true })]);
    expect(b!.dependsOn).to.deep.equal([
      dependency("s_c"),
      dependency("s_d", { completed: true }),
      dependency("s_e", { optional: true, started: true }),
    ]);
  });

  it("lets a service that others wait for complete, unless the file says otherwise", () => {
    const wait = "depends_on: { b: { condition: service_completed_successfully } }";
    const condition = (keys: string) => specs(wait, keys)[1]!.task!.restart?.condition;
    expect(condition("")).to.equal(RestartCondition.RESTART_ON_FAILURE);
    expect(condition("restart: no")).to.equal(RestartCondition.RESTART_NONE);
    expect(condition("restart: always")).to.equal(RestartCondition.RESTART_ANY);
    expect(condition("deploy: { restart_policy: { condition: any } }")).to.equal(RestartCondition.RESTART_ANY);
  });

  it("can't be circular or name a missing service", () => {
    expect(refusals("depends_on: [b]", "depends_on: [c]", "depends_on: [b]")).to.deep.equal([
      "services.c.depends_on[0], line 4: the services wait for each other: b, c, b",
    ]);
    expect(refusals("depends_on: [a]")[0]).to.contain("wait for each other: a, a");
    expect(refusals("depends_on: [x]")[0]).to.contain('line 2: service "x" is not part of the stack');
    expect(refusals("depends_on: { b: { condition: ready } }", "")[0]).to.contain('condition, line 2: is "ready"');
  });
});

describe("names of services in a stack file", () => {
  it("include the hostname, unless it is a template", () => {
    const services = specs("hostname: front-1", "hostname: b", 'hostname: "c-{{.Task.Slot}}"');
    expect(services.map(({ task }) => task!.networks[0]!.aliases)).to.deep.equal([["a", "front-1"], ["b"], ["c"]]);
  });

  it("are also those of container_name and links", () => {
    const [a, b] = specs('links: ["b:mysql", b]', "container_name: shop-db");
    expect(b!.task!.networks[0]!.aliases).to.deep.equal(["b", "shop-db", "mysql"]);
    expect(a!.task!.networks[0]!.aliases).to.deep.equal(["a"]);
  });
});
