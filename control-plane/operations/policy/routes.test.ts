import { expect } from "chai";
import { cluster, create, network, service } from "#control-plane/operations/testing/network-fixture.ts";
import { PolicyMode } from "#proto/gen/policy.ts";
import { STACK_LABEL } from "#proto/model/object-names.ts";
import { parseRule } from "#specs/policy/rules.ts";
import { policyWarnings } from "./warnings.ts";

describe("the policy of a service with routes", () => {
  const state = cluster();
  const routes = ["", "/api"].map((path) => ({ scheme: "https", host: "shop.test", path, port: 8000 }));
  const warnings = (task: object, labels = {}): string[] => {
    const spec = service("", [], { annotations: { name: "shop_web", labels }, task, routes });
    return policyWarnings(state, [{ id: "web", spec, ports: [] }]);
  };
  const allowing = (rule: string, mode = PolicyMode.POLICY_ENFORCE): object => ({
    policy: { mode, allowFrom: { rules: [parseRule(rule, "allowFrom")] } },
  });

  for (const rule of ["system:proxy", "system:proxy,port=8000", "nodes", "0.0.0.0/0"])
    it(`admits the proxy with ${rule}`, () => expect(warnings(allowing(rule))).to.deep.equal([]));

  for (const rule of ["outside", "system:proxy,port=443", "198.51.100.0/24"])
    it(`causes a warning with only ${rule}`, () =>
      expect(warnings(allowing(rule))).to.deep.equal([
        "https://shop.test is unreachable: system:proxy to shop_web on port 8000/tcp is denied by the policy of shop_web " +
          "(allow_from). Run `tsctl service update --allow-from-add system:proxy,port=8000 shop_web`",
      ]));

  it("does not call a route unreachable in mode audit", () =>
    expect(warnings(allowing("outside", PolicyMode.POLICY_AUDIT)).join()).to.include("shop.test needs a rule"));

  it("names the line for a stack whose network denies by default", () => {
    const { id } = create(state, network("shut", { policyDefault: "deny" }));
    expect(warnings({ networks: [{ target: id }] }, { [STACK_LABEL]: "shop" }).join()).to.include(
      'Add `- { from: "system:proxy", ports: [8000] }` to services.web.x-policy.allow_from',
    );
  });
});
