import { expect } from "chai";
import { realClock } from "#base/node/system.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { createControlService } from "#control-plane/api/control/control-service.ts";
import { startTestManager, type TestManager } from "#control-plane/manager/testing/manager.ts";
import { DeployStackRequest } from "#proto/gen/control.ts";
import { HostCertificate } from "#proto/gen/types.ts";
import type { RpcContext } from "#proto/rpc/server.ts";
import { parseStack } from "#specs/stack/testing/parse-stack.ts";

describe("the list of routes", () => {
  let manager: TestManager;
  before(async () => {
    manager = await startTestManager();
  });
  after(() => manager.close());

  it("has no keys, because viewers get it", async () => {
    const call = {} as RpcContext;
    const control = createControlService({ ...manager, clock: realClock, random: seededRandom(1) });
    const issued = { issuer: "R11", keyPem: "PRIVATE KEY", notBefore: Date.now(), notAfter: Date.now() + 86_400_000 };
    await manager.replicated.write((tx) =>
      tx.put("certificate", HostCertificate.fromPartial({ id: "a.test", issued })),
    );
    const file = `services:
      one: { image: "localhost/web:1", x-ports: ["b.test:80/http"] }
      two: { image: "localhost/web:1", x-ports: ["a.test:80/https"] }`;
    await control.deployStack(DeployStackRequest.fromPartial(parseStack(file, { name: "s" })), call);
    const list = (...serviceIds: string[]) => control.listRoutes({ serviceIds }, call);
    const all = await list();
    expect(all.routes.map(({ serviceName, certificate }) => [serviceName, certificate?.issuer])).to.eql([
      ["s_two", "R11"],
      ["s_one", undefined],
    ]);
    expect(JSON.stringify(all)).not.to.include("PRIVATE");
    expect((await list(all.routes[1]!.serviceId, "unknown")).routes).to.eql([all.routes[1]]);
  });
});
