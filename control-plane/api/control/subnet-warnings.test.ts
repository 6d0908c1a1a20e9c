import { expect } from "chai";
import { realClock } from "#base/node/system.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { createControlService } from "#control-plane/api/control/control-service.ts";
import { startTestManager, type TestManager } from "#control-plane/manager/testing/manager.ts";
import { DeployStackRequest } from "#proto/gen/control.ts";
import type { RpcContext } from "#proto/rpc/server.ts";
import { parseStack } from "#specs/stack/testing/parse-stack.ts";

describe("warnings about the subnets of a stack", () => {
  let manager: TestManager;
  before(async () => {
    manager = await startTestManager();
  });
  after(() => manager.close());

  it("name a wide route around a new subnet, once", async () => {
    await manager.replicated.write((tx) => {
      const node = tx.get("node", "m1")!;
      tx.put("node", { ...node, description: { ...node.description!, routes: ["10.0.0.0/8"] } });
    });
    const control = createControlService({ ...manager, clock: realClock, random: seededRandom(1) });
    const file = `services: { web: { image: "localhost/web:1" } }
networks: { default: { ipam: { config: [{ subnet: 10.200.0.0/24 }] } } }`;
    const request = DeployStackRequest.fromPartial(parseStack(file, { name: "a" }));
    const send = async (method: "deployStack" | "planStack"): Promise<string> =>
      (await control[method](request, {} as RpcContext)).warnings.join("\n");
    for (const method of ["planStack", "deployStack"] as const)
      expect(await send(method)).to.match(/network a_default: node alpha .* 10\.0\.0\.0\/8.* hides other machines/);
    expect(await send("deployStack")).not.to.contain("10.0.0.0/8");
  });
});
