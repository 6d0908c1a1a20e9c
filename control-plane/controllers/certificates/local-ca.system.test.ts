import { execFile } from "node:child_process";
import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:https";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect } from "chai";
import { SharedFile } from "#proto/gen/types.ts";
import { renewalTime } from "./plan.ts";
import { routeCertificate } from "./route-certificate.ts";
import { httpsRoute, startLeader, type TestLeader } from "./testing/leader.ts";

const run = promisify(execFile);

describe("the local CA", function () {
  this.timeout(60_000);
  let leader: TestLeader;
  let folder: string;
  const caPem = (): string => leader.state.cluster()!.issuers!.localCa!.certificatePem;

  beforeEach(async () => {
    leader = await startLeader();
    folder = mkdtempSync(join(tmpdir(), "local-ca-"));
  });
  afterEach(() => {
    leader.stop();
    rmSync(folder, { recursive: true });
  });

  it("issues certificates that curl and the strict mode of OpenSSL accept", async () => {
    const hosts = ["shop.test", "*.apps.internal", "nas", "shop.example.com", `${"a".repeat(63)}.test`];
    await leader.route(...hosts);
    const issued = await Promise.all(hosts.map((host) => leader.issued(host)));
    const [ca, chain] = [join(folder, "ca.pem"), join(folder, "chain.pem")];
    writeFileSync(ca, caPem());
    for (const [i, { chainPem, keyPem }] of issued.entries()) {
      writeFileSync(chain, chainPem);
      await run("openssl", ["verify", "-x509_strict", "-purpose", "sslserver", "-CAfile", ca, chain]);
      await using server = createServer({ key: keyPem, cert: chainPem }, (_, answer) => answer.end("hello"));
      await once(server.listen(0, "127.0.0.1"), "listening");
      const target = ["--noproxy", "*", "--connect-to", `::127.0.0.1:${(server.address() as AddressInfo).port}`];
      const { stdout } = await run("curl", [
        "-sS",
        "--cacert",
        ca,
        ...target,
        `https://${hosts[i]!.replace("*", "x")}`,
      ]);
      expect(stdout).to.equal("hello");
    }
  });

  it("renews with the same CA, and replaces the CA before its own end", async () => {
    await leader.route("shop.test");
    const first = await leader.issued("shop.test");
    const ca = new X509Certificate(caPem());
    leader.replace();
    leader.skipTo(renewalTime(first));
    const second = await leader.issued("shop.test", first);
    expect(new X509Certificate(second.chainPem).verify(ca.publicKey)).to.equal(true);
    leader.skipTo(ca.validToDate.getTime() - 1_000_000);
    const third = await leader.issued("shop.test", second);
    expect(new X509Certificate(caPem()).validToDate.getTime()).to.be.above(third.notAfter);
  });

  it("gives way to a secret, which is then described", async () => {
    await leader.route("shop.test");
    const { keyPem, chainPem, issuer, notAfter } = await leader.issued("shop.test");
    const route = httpsRoute("shop.test");
    expect(routeCertificate(leader.state, route)).to.include({ source: "local", issuer, notAfter, ordering: false });
    expect(JSON.stringify(routeCertificate(leader.state, route))).not.to.contain("PRIVATE KEY");
    const own = { ...route, certificate: "tls", certificateId: "f" };
    expect(routeCertificate(leader.state, own)?.failure?.code).to.equal("bad_secret");
    const spec = { secret: true, data: Buffer.from(keyPem + chainPem) };
    await leader.write((tx) => tx.put("file", SharedFile.fromPartial({ id: "f", spec })));
    await leader.route(own);
    await leader.until("shop.test", (stored) => stored === undefined);
    expect(routeCertificate(leader.state, own)).to.include({ source: "secret", issuer, notAfter });
  });
});
