import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { createKeyAndRequest } from "#base/node/x509.ts";
import { startTestManager } from "#control-plane/manager/testing/manager.ts";
import { checkNat } from "#control-plane/nodes/identity/ca-service.ts";
import { CaDefinition, IssueCertificateRequest } from "#proto/gen/ca.ts";
import { createClient } from "#proto/rpc/client.ts";

describe("a join from another address than the advertised one", () => {
  const own = { addr: "10.0.0.5", addrIsDefault: true };

  it("is refused if the host has no other address, because it is behind NAT", () => {
    expect(() => checkNat(own, "203.0.113.5:40000"))
      .to.throw("a NAT gateway translates it to 203.0.113.5")
      .with.nested.property("issues[0].remedy")
      .that.contains("--advertise-addr 203.0.113.5 --listen-addr 10.0.0.5");
  });

  for (const [what, address, caller] of [
    ["if the user has chosen the address", { ...own, addrIsDefault: false }, "203.0.113.5:40000"],
    ["on the manager's own host", own, "127.0.0.1:40000"],
    ["of the other address family", own, "[2001:db8::5]:40000"],
    ["from a proxy that hides it", own, ""],
  ] as const)
    it(`is allowed ${what}`, () => checkNat(address, caller));

  it("is refused if another node has the advertised one", async () => {
    const manager = await startTestManager();
    try {
      const { csrPem } = await createKeyAndRequest();
      const joiner = { nodeId: "n".repeat(25), hostname: "gamma", addr: "192.0.2.1", addrIsDefault: false };
      const request = { ...joiner, csrPem: Buffer.from(csrPem), token: manager.tokens.worker };
      const answer = createClient(CaDefinition, manager.dial()).issueCertificate(request);
      const error = await answer.catch((thrown: unknown) => thrown);
      expect(error).to.have.property("message").that.contains("192.0.2.1 is the address of node alpha");
    } finally {
      manager.close();
    }
  });
});

describe("certificates", () => {
  it("are refused to a node that requests very many, but not to others", async () => {
    const manager = await startTestManager();
    try {
      const csrPem = Buffer.from((await createKeyAndRequest()).csrPem);
      const requestAs = async (nodeId: string, role: "manager" | "worker") => {
        const ca = createClient(CaDefinition, manager.dial(await manager.identity(nodeId, role)));
        return () =>
          ca.issueCertificate(IssueCertificateRequest.fromPartial({ csrPem })).then(
            () => "issued",
            (error: unknown) => TswarmError.from(error).code,
          );
      };
      const [byWorker, byManager] = [await requestAs("w1", "worker"), await requestAs("m1", "manager")];
      const outcomes = await Promise.all(Array.from({ length: 50 }, byWorker));
      expect(outcomes.filter((outcome) => outcome === "issued").length).to.be.within(20, 30);
      expect(outcomes).to.include("unavailable");
      expect(await byManager()).to.equal("issued");
    } finally {
      manager.close();
    }
  });
});
