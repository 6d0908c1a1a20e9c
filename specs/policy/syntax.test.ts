import { expect } from "chai";
import { Workload } from "#proto/gen/policy.ts";
import { NetworkSpec, ServiceSpec } from "#proto/gen/types.ts";
import { STACK_LABEL } from "#proto/model/object-names.ts";
import { changedServiceSpec, type Flags, newServiceSpec } from "#specs/flags/service.ts";
import { checkNetworkSpec } from "#specs/network/network.ts";
import { checkServiceSpec } from "#specs/service.ts";
import { serviceChanges } from "#specs/spec-changes.ts";
import type { Stack } from "#specs/stack/parse.ts";
import { renderStack } from "#specs/stack/render.ts";
import { parseStack } from "#specs/stack/testing/parse-stack.ts";
import { lineToAdd } from "./remedy.ts";
import { ruleTexts } from "./rule-text.ts";
import { MAX_PEER_LENGTH, MAX_POLICY_PORTS } from "./rules.ts";

const stackWith = (line: string, network = "{}"): Stack =>
  parseStack(`services:\n  api: { image: i }\n  db:\n    image: i\n    ${line}\nnetworks:\n  back: ${network}\n`, {
    name: "shop",
  });
const clients = ({ task }: ServiceSpec): string[] | undefined =>
  task!.policy?.allowFrom && ruleTexts(task!.policy.allowFrom);
const create = (flags: Flags): ServiceSpec =>
  checkServiceSpec(newServiceSpec("i", [], { name: "db", ...flags }, { env: {} }));
const update = (spec: ServiceSpec, flags: Flags): ServiceSpec =>
  checkServiceSpec(changedServiceSpec(spec, flags, { env: {} }));

describe("x-policy", () => {
  it("gets full names, and survives `stack config`", () => {
    const rules = '[{ from: api, ports: [80, 5-9/udp, icmp] }, { from: "network:back" }, { from: other }]';
    const stack = stackWith(`x-policy: { allow_from: ${rules}, allow_to: [] }`, "{ x-policy: { default: deny } }");
    expect(clients(stack.services[1]!)).to.deep.equal([
      "shop_api,port=80,port=5-9/udp,port=icmp",
      "network:shop_back",
      "other",
    ]);
    expect(stack.services[1]!.task!.policy!.allowTo).to.deep.equal({ rules: [] });
    expect(stack.networks[0]!.policyDefault).to.equal("deny");
    const again = parseStack(renderStack(stack), {});
    expect([again.services, again.networks]).to.deep.equal([stack.services, stack.networks]);
  });

  for (const [rules, column, reason] of [
    ["", 17, "is not a list of rules"],
    ["[api]", 30, "is not a rule"],
    ["[{ ports: [1] }]", 30, "has no `from`"],
    ["[{ from: api, port: 1 }]", 43, "is unknown"],
    ["[{ from: api, ports: [] }]", 43, "is empty"],
    ...["0", "65536", "9-8", "1/icmp", "http"].map((port) => [
      `[{ from: api, ports: [${port}] }]`,
      51,
      `"${port}" is not a port`,
    ]),
    ...["10.0.0.1/8", "10.0.0.0/33", "10.0.0.256", "label:a", "stack:", "api:80", "a b", "*", "none"].map((peer) => [
      `[{ from: "${peer}" }]`,
      32,
      `"${peer}" is not`,
    ]),
    ['[{ from: "*.example.org" }]', 32, "clients can't be selected by DNS names"],
  ])
    it(`refuses allow_from: ${rules}`, () =>
      expect(() => stackWith(`x-policy: { allow_from: ${rules} }`)).to.throw(`line 5, column ${column}: ${reason}`));

  it("is never ignored silently", () => {
    for (const line of ["x-polcy: {}", "x-network-policy: {}", "deploy: { x-policy: {} }"])
      expect(() => stackWith(line)).to.throw("Write x-policy");
    expect(() => stackWith("", "{ external: true, x-policy: { default: deny } }")).to.throw("external network");
  });
});

describe("flags of a policy", () => {
  const stored = create({ label: [`${STACK_LABEL}=shop`], allowFrom: ["shop_api,port=1", "shop_api,port=2"] });

  it("keep a service closed when its last rule is removed", () => {
    expect(clients(update(stored, { allowFromRm: ["api,port=1"] }))).to.deep.equal(["shop_api,port=2"]);
    const closed = update(stored, { allowFromRm: ["api"] });
    expect(closed.task!.policy!.allowFrom).to.deep.equal({ rules: [] });
    const opened = update(closed, { policyRm: ["allow-from"] });
    expect(opened.task!.policy).to.equal(undefined);
    expect(serviceChanges(String, closed, opened)).to.deep.equal([
      { field: "x-policy.allow_from", before: "none", after: "" },
    ]);
  });

  it("take `none` only alone", () => {
    expect(() => update(stored, { allowFromAdd: ["none"] })).to.throw("contradicts");
    expect(clients(update(stored, { policyRm: ["all"], allowFromAdd: ["none"] }))).to.deep.equal(["none"]);
    expect(() => update(stored, { policyRm: [""] })).to.throw("--policy-rm");
  });

  it("have limits", () => {
    expect(() => create({ allowTo: ["a".repeat(MAX_PEER_LENGTH + 1)] })).to.throw("characters");
    const allowTo = [..."abcde"].map((peer) => peer + ",port=1".repeat(MAX_POLICY_PORTS / 4));
    expect(() => create({ allowTo })).to.throw("5000 ports");
  });

  it("are checked by the managers too", () => {
    const policy = { allowTo: { rules: [{ peer: "a", ports: [{ protocol: "gre" }] }] } };
    const spec = ServiceSpec.fromPartial({ ...stored, task: { ...stored.task, policy } });
    expect(() => checkServiceSpec(spec)).to.throw("task.policy.allowTo[0]");
  });
});

describe("labels of a policy", () => {
  const key = "org.tswarm.policy.allow-from";
  const stored = create({ label: [`${key}=api,port=1; nodes`], containerLabel: [`${key}.x=outside`] });

  it("set, change and remove it", () => {
    expect(clients(checkServiceSpec(stored))).to.deep.equal(["api,port=1", "nodes", "outside"]);
    expect(clients(update(stored, { labelRm: [key] }))).to.deep.equal(["outside"]);
    expect(clients(update(stored, { labelRm: [key], containerLabelRm: [`${key}.x`] }))).to.equal(undefined);
  });

  it("are refused if they are wrong, or compete with flags", () => {
    for (const label of [`${key}=`, `${key}=a,80`, `${key}m=a`, "org.tswarm.policy.mode=off"])
      expect(() => create({ label: [label] })).to.throw("annotations.labels.org.tswarm.policy.");
    expect(() => update(stored, { allowFromRm: ["api"] })).to.throw("set this policy");
    expect(() => create({ label: [`${key}=a`], allowFrom: ["b"] })).to.throw("another policy");
  });

  it("take `none` only alone", () => expect(() => create({ label: [`${key}=none;api`] })).to.throw("write none alone"));

  it("set the default of a network", () => {
    const check = (name: string, value: string, policyDefault?: string): string | undefined => {
      const annotations = { name: "n", labels: { [`org.tswarm.policy.${name}`]: value } };
      return checkNetworkSpec(NetworkSpec.fromPartial({ annotations, policyDefault })).policyDefault;
    };
    expect([check("default", "deny"), check("default", "allow")]).to.deep.equal(["deny", undefined]);
    expect(() => check("default", "deny", "allow")).to.throw("contradicts");
    expect(() => check("mode", "audit")).to.throw("unknown");
  });
});

describe("the line to add", () => {
  it("has the syntax in which the policy is written", () => {
    const line = (server: Partial<Workload>): string => {
      const workload = Workload.fromPartial({ name: "shop_db", ...server });
      const from = { kind: "workload", workload: Workload.fromPartial({ name: "shop_api" }) } as const;
      return lineToAdd(
        { workload, direction: "allowFrom" },
        { from, to: { kind: "workload", workload }, protocol: "udp", port: 53 },
      );
    };
    expect(line({})).to.contain("--allow-from-add shop_api,port=53/udp shop_db");
    expect(line({ stack: "shop", labels: { [STACK_LABEL]: "shop" } })).to.contain('{ from: api, ports: ["53/udp"] }');
    expect(line({ labels: { "org.tswarm.policy.mode": "audit" } })).to.contain("label org.tswarm.policy.allow-from");
  });
});
