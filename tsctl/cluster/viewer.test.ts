import { expect } from "chai";
import { credentialOf } from "#base/node/credential.ts";
import { createServerCertificate } from "#base/node/x509.ts";
import type { CreateViewerRequest } from "#proto/gen/control.ts";
import { FakeCluster, tsctl } from "#tsctl/testing/fake-cluster.ts";

describe("tsctl cluster viewer", () => {
  const create = async (args: string[], files: Record<string, string> = {}) => {
    const cluster = new FakeCluster();
    const { out, err } = await tsctl(cluster, ["cluster", "viewer", "create", ...args], { files });
    const [, request] = cluster.calls.find(([name]) => name === "createViewer") ?? [];
    return { out, err, viewer: (request as CreateViewerRequest | undefined)?.viewer };
  };

  it("prints a new token, of which the managers get only the digest", async () => {
    const [first, second] = [await create(["alice"]), await create(["alice"])];
    expect(first.out)
      .to.match(/^tswarm-viewer-[0-9a-z]{25}\n$/)
      .and.not.equal(second.out);
    expect(first.viewer).to.include({
      name: "alice",
      credential: credentialOf(first.out.trim()),
      hasCertificate: false,
    });
  });

  it("accepts certificates in PEM format, and refuses other files", async () => {
    const { certificatePem, keyPem } = await createServerCertificate(["bob"], Date.now(), 1_000);
    const files = { "bob.pem": certificatePem, "bob.key": keyPem };
    const { viewer } = await create(["bob", "--certificate", "bob.pem"], files);
    expect(viewer).to.include({ name: "bob", hasCertificate: true });
    expect((await create(["bob", "--certificate", "bob.key"], files)).err).to.match(/bob\.key is not a certificate/);
    expect((await create(["bob", "--certificate", "no.pem"], files)).err).to.match(/no\.pem: no such file/);
  });
});
