// From a plain Debian with systemd to an application with a certificate. The authority is a pebble in the same machine.
import { spawnSync } from "node:child_process";
import { copyFileSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { createServerCertificate } from "#base/node/x509.ts";
import { eventually } from "#test-cluster/e2e/fixture.ts";
import { ROOT } from "#test-cluster/harness/namespaces/cluster.ts";
import { type DebianMachine, startDebianMachine } from "./debian-machine.ts";

const HOST = "shop.example.com";

const APPLICATION = {
  "index.html": "hello",
  Dockerfile: 'FROM scratch\nCOPY busybox index.html /\nCMD ["/busybox", "httpd", "-f", "-p", "8000"]\n',
  "compose.yaml": `services:
  web:
    build: .
    init: true
    x-ports: ["${HOST}:8000/https"]
    ports: ["8080:8000"]
    x-load-balancing: client-ip
`,
};

describe("HTTPS on Debian with systemd", () => {
  const dir = mkdtempSync(join(tmpdir(), "tswarm-https-"));
  const ca = join(dir, "ca.pem");
  let machine: DebianMachine;

  const tsctl = (...args) => {
    const env = { PATH: `${dir}:${process.env.PATH}`, TSWARM_CONFIG: join(dir, "config.json") };
    const { status, stderr } = spawnSync(join(ROOT, "bin/tsctl"), args, {
      encoding: "utf8",
      env,
      cwd: join(dir, "shop"),
    });
    expect(status, stderr).to.equal(0);
  };
  const page = () => machine.sh(`curl -fsS -m 60 --cacert /root/issuer.pem https://${HOST}/`);
  const proxies = () => machine.sh("pgrep -u haproxy -f /proc/self/fd || true");

  const startAuthority = async () => {
    const { keyPem, certificatePem } = await createServerCertificate(["127.0.0.1"], Date.now(), 86_400_000);
    writeFileSync(ca, certificatePem);
    const pebble = {
      listenAddress: "127.0.0.1:14000",
      managementListenAddress: "127.0.0.1:15000",
      httpPort: 80,
      certificate: "/root/ca.pem",
      privateKey: "/root/key.pem",
    };
    machine.sh(`set -e
      echo '${certificatePem}' >ca.pem; echo '${keyPem}' >key.pem; echo '${JSON.stringify({ pebble })}' >pebble.json
      echo '10.0.2.15 ${HOST}' >>/etc/hosts
      systemd-run --quiet pebble -config /root/pebble.json
      curl -fsS --retry 200 --retry-delay 2 --retry-connrefused --cacert ca.pem -o issuer.pem https://127.0.0.1:15000/roots/0`);
  };

  before(async () => {
    mkdirSync(join(dir, "shop"));
    for (const [name, text] of Object.entries(APPLICATION)) writeFileSync(join(dir, "shop", name), text);
    copyFileSync("/bin/busybox", join(dir, "shop/busybox"));
    machine = await startDebianMachine("bookworm", { additions: { name: "pebble", packages: ["pebble", "curl"] } });
    writeFileSync(join(dir, "ssh"), `#!/bin/sh\nexec /usr/bin/ssh -F ${machine.sshConfig} "$@"\n`, { mode: 0o755 });
    await startAuthority();
  });
  after(async () => {
    await machine?.stop();
    rmSync(dir, { recursive: true, force: true });
  });

  it("takes three commands", async () => {
    tsctl("host", "add", "admin@machine");
    const authority = ["--acme-directory", "https://127.0.0.1:14000/dir", "--acme-ca", ca];
    tsctl("cluster", "update", "--acme-email", "ops@example.com", ...authority);
    tsctl("stack", "deploy", "--build");
    expect(await eventually("curl trusts the certificate", 120_000, page)).to.equal("hello");
  });

  it("balances by the client's address with Debian's kernel", () =>
    expect(machine.sh(`curl -fsS -m 60 http://${HOST}:8080/`)).to.equal("hello"));

  it("is served while the agent is stopped, and by the same proxy afterwards", async () => {
    const before = proxies();
    expect(before).not.to.equal("");
    machine.sh("systemctl stop tswarm-agent");
    expect(page()).to.equal("hello");
    machine.sh("systemctl start tswarm-agent");
    await eventually("the node is back", 120_000, () => machine.sh("tsctl net doctor"));
    expect([page(), proxies()]).to.deep.equal(["hello", before]);
  });

  it("is served after a reboot", async () => {
    await machine.reboot();
    expect(await eventually("the route answers", 120_000, page)).to.equal("hello");
  });

  it("ends with the package", () => {
    machine.sh("apt-get remove -q -y tswarm");
    expect(proxies()).to.equal("");
  });
});
