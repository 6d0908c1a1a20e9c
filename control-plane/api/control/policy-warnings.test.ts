import { expect } from "chai";
import { realClock } from "#base/node/system.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { createControlService } from "#control-plane/api/control/control-service.ts";
import { startTestManager, type TestManager } from "#control-plane/manager/testing/manager.ts";
import { DeployStackRequest } from "#proto/gen/control.ts";
import type { RpcContext } from "#proto/rpc/server.ts";
import { parseStack } from "#specs/stack/testing/parse-stack.ts";

describe("warnings about the policies of a stack", () => {
  let manager: TestManager;
  before(async () => {
    manager = await startTestManager();
  });
  after(() => manager.close());

  const send = async (method: "deployStack" | "planStack", name: string, web: string, net = ""): Promise<string> => {
    const control = createControlService({ ...manager, clock: realClock, random: seededRandom(1) });
    const file = `services: { web: { image: "localhost/web:1", ${web} } }\nnetworks: { default: { ${net} } }`;
    const request = DeployStackRequest.fromPartial(parseStack(file, { name }));
    return (await control[method](request, {} as RpcContext)).warnings.join("\n");
  };

  for (const [policy, warns] of [
    ["allow_from: [{ from: outside, ports: [8200] }]", true],
    ["allow_to: [{ to: web, ports: [8200] }]", true],
    ["allow_to: [{ to: outside, ports: [8200] }]", false],
    ["allow_from: [{ from: outside, ports: [8200, 80] }]", false],
    ["allow_from: [{ from: outside, ports: [8200/udp, 81] }]", false],
  ] as const)
    it(`${warns ? "find the" : "find no"} published port in ${policy}`, async () => {
      const warnings = await send("planStack", "b", `ports: ["8200:80", "81:82", "83:81"], x-policy: { ${policy} }`);
      expect(/published port.*(Write \d+)/.exec(warnings)?.[1]).to.equal(warns ? "Write 80" : undefined);
    });

  it("name a misspelled label", async () =>
    expect(await send("planStack", "c", "labels: [org.tswarm.polcy.allow-from=none]")).to.contain(
      "Did you mean org.tswarm.policy.allow-from?",
    ));
});
