import { expect } from "chai";
import { type Answer, encode } from "dns-packet";
import type { Grant } from "#net/policy/types.ts";
import { Policy, PolicyMode } from "#proto/gen/policy.ts";
import { createNameGate, GRACE_SECONDS, MAX_REMEMBERED, type NameGateOptions } from "./name-gate.ts";

const allowTo = (...peers: string[]): Policy =>
  Policy.fromPartial({ allowTo: { rules: peers.map((peer) => ({ peer })) } });
const record = (data: string, ttl = 0): Answer => ({
  type: data.includes(":") ? "AAAA" : "A",
  name: "edge.cdn.test",
  data,
  ttl,
});
const answer = (...answers: Answer[]): Buffer =>
  encode({ type: "response", answers, additionals: [record("192.0.2.53")] });

const gateWith = (policy: Policy | undefined, options: Partial<NameGateOptions> = {}) => {
  const seen = { grants: [] as Grant[], denied: [] as string[], errors: [] as string[] };
  const gate = createNameGate({
    monotonic: () => 0,
    searchDomains: () => ["Corp.test."],
    grant: (grants) => seen.grants.push(...grants),
    onDenied: (name, _, isAudited) => seen.denied.push(isAudited ? `audited ${name}` : name),
    onError: ({ message }) => seen.errors.push(message),
    ...options,
  });
  gate.setPolicy(policy);
  return { gate, ...seen };
};

describe("outside names under allow_to", () => {
  for (const [peer, name, outcome] of [
    ["outside", "a.test", "forwarded"],
    ["A.test.", "a.test", "forwarded"],
    ["*.a.test", "x.y.a.test", "forwarded"],
    ["*.a.test", "a.test", "denied"],
    ["*.a.test", "x\\046a.test", "denied"],
    ["a.test", "a.test.b.test", "denied"],
    ["0.0.0.0/0", "a.test", "denied"],
    ["label:site=a.test", "label:site=a.test", "denied"],
    ["db", "db", "not_found"],
  ] as const)
    it(`${peer}: ${name} is ${outcome}`, () => expect(gateWith(allowTo(peer)).gate.judge(name, 1)).to.equal(outcome));

  it("reports a denied name, but not the attempts with search domains", () => {
    const { gate, denied } = gateWith(allowTo("a.test"));
    for (const name of ["a.test.corp.test", "b.test", "b.test.corp.test", "dbb", "dbb.corp.test", "wiki.corp.test"])
      expect(gate.judge(name, 1)).not.to.equal("forwarded");
    expect(denied).to.deep.equal(["b.test", "wiki.corp.test"]);
  });

  it("in mode audit forwards all names, and reports those that exist", () => {
    const { gate, denied, grants } = gateWith({ ...allowTo("a.test"), mode: PolicyMode.POLICY_AUDIT });
    expect(gate.judge("b.test", 1)).to.equal("forwarded");
    gate.admit("b.test", 1, answer(record("192.0.2.1")));
    gate.admit("c.test", 1, encode({ type: "response", flags: 3 }));
    expect([denied, grants]).to.deep.equal([["audited b.test"], []]);
  });

  it("grants the end of a chain of aliases to each rule for the asked name", () => {
    const { gate, grants } = gateWith(allowTo("x.a.test", "*.a.test", "*.cdn.test"));
    gate.admit(
      "x.a.test",
      1,
      answer({ type: "CNAME", name: "x.a.test", data: "edge.cdn.test", ttl: 900 }, record("2001:db8::1", 20)),
    );
    const granted = { address: "2001:db8::1", seconds: 20 + GRACE_SECONDS };
    expect(grants).to.deep.equal(["dns:x.a.test", "dns:*.a.test"].map((peer) => ({ ...granted, peer })));
  });

  it("grants earlier answers once to a new rule, for the rest of their time", () => {
    let now = 0;
    const { gate, grants } = gateWith(undefined, { monotonic: () => now });
    for (const name of ["a.test", "b.test"]) gate.admit(name, 1, answer(record("192.0.2.1", 100)));
    now = 60_000;
    gate.setPolicy(allowTo("a.test"));
    gate.setPolicy(allowTo("a.test", "c.test"));
    expect(grants).to.deep.equal([{ address: "192.0.2.1", peer: "dns:a.test", seconds: 40 + GRACE_SECONDS }]);
  });

  it("remembers only the latest answers", () => {
    const { gate, grants } = gateWith(undefined);
    for (let i = 1; i <= MAX_REMEMBERED + 1; i++) gate.admit("a.test", 1, answer(record(`2001:db8::${i}`)));
    gate.setPolicy(allowTo("a.test"));
    expect([grants.length, grants[0]!.address]).to.deep.equal([MAX_REMEMBERED, "2001:db8::2"]);
  });

  it("withholds an answer whose addresses can't be allowed", () => {
    const grant = (): never => {
      throw new Error("the map is full");
    };
    const { gate, errors } = gateWith(allowTo("a.test"), { grant });
    expect(gate.admit("a.test", 1, answer(record("192.0.2.1")))).to.equal(false);
    expect(errors).to.deep.equal(["the map is full"]);
  });
});
