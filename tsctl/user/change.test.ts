import { X509Certificate } from "node:crypto";
import { expect } from "chai";
import { credentialOf } from "#base/node/credential.ts";
import { createServerCertificate } from "#base/node/x509.ts";
import type { CreateUserRequest } from "#proto/gen/control.ts";
import { FakeCluster, tsctl } from "#tsctl/testing/fake-cluster.ts";

describe("tsctl user create --certificate", () => {
  let files: Record<string, string>;
  before(async () => {
    const { certificatePem, keyPem } = await createServerCertificate(["bob"], Date.now(), 1_000);
    files = { "bob.pem": certificatePem, "bob.key": keyPem };
  });

  const create = async (role: string, file: string) => {
    const requests: CreateUserRequest[] = [];
    const createUser = async (request: CreateUserRequest) => {
      requests.push(request);
      return { warnings: [] };
    };
    const args = ["user", "create", "bob", "--role", role, "--certificate", file];
    return { ...(await tsctl(new FakeCluster(), args, { files, control: { createUser } })), requests };
  };

  it("sends the digest of the certificate, and prints no token", async () => {
    const { out, requests } = await create("viewer", "bob.pem");
    const credential = credentialOf(new X509Certificate(files["bob.pem"]).raw);
    expect(out).to.equal("bob\n");
    expect(requests[0]).to.deep.include({ hasCertificate: true, token: { credential, caDigest: "" } });
  });

  for (const [role, file, message] of [
    ["viewer", "bob.key", "bob.key is not a certificate"],
    ["viewer", "no.pem", "no.pem: no such file"],
    ["admin", "bob.pem", "only viewers"],
  ])
    it(`refuses ${file} for the role ${role}`, async () => {
      const { code, err, requests } = await create(role, file);
      expect(err).to.include(message);
      expect([code, requests]).to.eql([1, []]);
    });
});
