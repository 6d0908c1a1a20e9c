import { expect } from "chai";
import { parseStack } from "#specs/stack/testing/parse-stack.ts";

const warningsOf = (service: string, top = ""): string =>
  parseStack(`${top}\nservices: { a: { image: i, ${service} } }`, { name: "s" }).warnings.join();

describe("misplaced and misspelled keys", () => {
  for (const [service, top, key] of [
    ["", "x-policy: { default: deny }", "x-policy, directly in a service or in a network"],
    ["", "networks: { n: { x-limit-egress: 1mbit } }", "x-limit-egress, directly in a service"],
    ["x-allow-from: []", "", "allow_from in x-policy"],
    ["x-policy: { x-allow_to: [] }", "", "allow_to in x-policy"],
    ["x-limit-egres: 1mbit", "", "x-limit-egress,"],
    ["deploy: { resources: { limits: { x-limit-ingress: 1mbit } } }", "", "x-limit-ingress,"],
    ["deploy: { x-avoid: [db] }", "", "x-avoid, directly in a service"],
    ["x-schedule: '@daily'", "", "x-schedule, in deploy"],
    ["x-routes: []", "", "x-ports,"],
    ["x-userns: auto", "", "userns_mode,"],
  ] as const)
    it(`are refused: ${service}${top}`, () => expect(() => warningsOf(service, top)).to.throw(`ignored. Write ${key}`));

  it("don't include anchors, labels and the keys of other programs", () => {
    expect(warningsOf("x-policy: *p", "x-policy: &p { allow_from: [] }")).to.equal("");
    expect(warningsOf("x-policy: *p", "x-policies: { closed: &p { allow_from: [] } }")).to.equal("");
    expect(warningsOf("x-limit-egress: *r", "x-limit-egress: &r 1mbit")).to.equal("");
    expect(warningsOf("x-backup: false, x-canary: !reset null", "x-backup: &b { schedule: }")).to.equal("");
    expect(warningsOf("x-team: a, deploy: { labels: { x-policy: b } }", "x-notes: c")).to.equal("");
    const text = "x-policy: &p { allow_from: [] }\nservices: { a: { image: i, x-policy: *p } }";
    expect(
      parseStack(
        ["a", "b"].map((name) => ({ name, text })),
        { name: "s" },
      ).warnings,
    ).to.deep.equal([]);
  });

  it("are refused with the right key if they are no extensions", () => {
    expect(() => warningsOf("userns: auto")).to.throw("Write userns_mode");
  });
});
