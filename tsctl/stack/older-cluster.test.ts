import { expect } from "chai";
import { type ErrorCode, TswarmError } from "#base/errors.ts";
import { ServiceSpec } from "#proto/gen/types.ts";
import { sendToAnyVersion } from "./older-cluster.ts";

describe("a stack with a plain depends_on", () => {
  const request = { services: [ServiceSpec.fromPartial({ dependsOn: [{ service: "db", started: true }] })] };
  const send = (code: ErrorCode, warnings: unknown[]): Promise<string> =>
    sendToAnyVersion({ write: (text) => void warnings.push(text) }, request, async ({ services }) => {
      const { service, started } = services[0]!.dependsOn[0]!;
      if (started !== undefined) throw new TswarmError(code, "refused");
      return service;
    });

  it("waits for health in an older cluster, with a warning", async () => {
    const warnings: unknown[] = [];
    expect(await send("unsupported", warnings)).to.equal("db");
    expect(warnings).to.have.length(1);
  });

  it("is not sent again after other errors", async () => {
    expect(await send("unknown_outcome", []).catch((error) => error.code)).to.equal("unknown_outcome");
  });
});
