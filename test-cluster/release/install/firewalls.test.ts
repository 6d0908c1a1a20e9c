// Installs tswarm on a Debian whose firewall, Docker and network manager run under systemd and udev. The grid of
// test-cluster/release/hosts has the same programs without their units, so it can't show what a boot does.
import { execFileSync, spawnSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { eventually } from "#test-cluster/e2e/fixture.ts";
import { ensureImages } from "#test-cluster/harness/images/images.ts";
import { ROOT } from "#test-cluster/harness/namespaces/cluster.ts";
import { sleep } from "#test-cluster/harness/namespaces/system.ts";
import { writePackage } from "#tsctl/deb/write-package.ts";
import { type DebianMachine, startDebianMachine } from "./debian-machine.ts";

const BUSYBOX = "localhost/busybox:1";
/** The addresses that QEMU gives the machine and its router. */
const ADDRESS = "10.0.2.15";
const ROUTER = "10.0.2.2";
const PORTS = { ingress: 8001, host: 8002, loopback: 8003 };
const SERVE = [BUSYBOX, "httpd", "-f", "-h", "/etc"];

const additions = {
  name: "firewalls",
  packages: ["ufw", "firewalld", "docker.io", "network-manager"],
  disabledUnits: ["firewalld", "docker.service", "docker.socket", "containerd", "NetworkManager"],
};

const HOSTS = [
  {
    firewall: "ufw",
    manager: "systemd-networkd",
    prepare: `printf '[Match]\\nName=!lo docker0\\n[Network]\\nDHCP=yes\\n' >/etc/systemd/network/99-all.network
      networkctl reload; ufw allow 22/tcp; ufw --force enable`,
    reload: "ufw reload",
    listLinks: "networkctl list --no-legend",
  },
  {
    firewall: "firewalld",
    manager: "NetworkManager",
    prepare: `printf '[device]\\nmatch-device=*,except:interface-name:docker0\\nmanaged=1\\n' >/etc/NetworkManager/conf.d/all.conf
      systemctl disable --now systemd-networkd.socket systemd-networkd; ip addr flush dev eth0
      systemctl enable --now NetworkManager firewalld`,
    reload: "firewall-cmd --reload",
    listLinks: "nmcli device",
  },
];

for (const { firewall, manager, prepare, reload, listLinks } of HOSTS)
  describe(`Debian with ${firewall}, Docker and ${manager}`, () => {
    let dir: string;
    let machine: DebianMachine;

    const tsctl = (...args: string[]) => {
      const env = { PATH: `${dir}:${process.env.PATH}`, TSWARM_CONFIG: join(dir, "config.json") };
      const { status, stdout, stderr } = spawnSync(join(ROOT, "bin/tsctl"), args, { encoding: "utf8", env });
      expect(status, stdout + stderr).to.equal(0);
      return stdout + stderr;
    };
    const askFromOutside = (port: number) => {
      const url = `http://127.0.0.1:${machine.forwardedPort(port)}/hostname`;
      return execFileSync("curl", ["-sf", "--noproxy", "*", "--max-time", "10", url], { encoding: "utf8" }).trim();
    };
    const expectReachability = async () => {
      await eventually("all paths work", 60_000, async () => {
        // Each attempt takes CPU time from the emulated machine.
        await sleep(3_000);
        expect(askFromOutside(PORTS.ingress)).to.equal("web");
        expect(askFromOutside(PORTS.host)).to.equal("solo");
        tsctl("exec", "web.1", "sh", "-ec", `ping -c 1 ${ROUTER}; wget -q -O - http://web/hostname`);
        tsctl("exec", "solo", "ping", "-c", "1", ROUTER);
        return tsctl("net", "doctor");
      });
      expect(() => askFromOutside(PORTS.loopback)).to.throw("Command failed");
      const links = machine.sh(listLinks).split("\n");
      const ours = links.filter((line) => /\bts[0ev-]/.test(line));
      expect(ours).not.to.be.empty;
      for (const link of ours) expect(link).to.contain("unmanaged");
    };
    const rulesOfTswarm = () =>
      machine.sh(`{ iptables-save; ip6tables-save; nft list ruleset; cat /etc/ufw/user*.rules; find /etc/firewalld; } |
        grep -iE 'tswarm|\\bts[0e-]' || true`);

    before(async () => {
      dir = mkdtempSync(join(tmpdir(), "tswarm-firewalls-"));
      machine = await startDebianMachine("bookworm", { additions, ports: Object.values(PORTS) });
      writeFileSync(join(dir, "ssh"), `#!/bin/sh\nexec /usr/bin/ssh -F ${machine.sshConfig} "$@"\n`, { mode: 0o755 });
      machine.sh(`set -e; ${prepare}; systemctl enable --now docker`);
      expect(machine.sh("iptables -S FORWARD")).to.contain("-P FORWARD DROP");
    });
    afterEach(function () {
      if (this.currentTest?.state === "failed")
        console.log(machine.sh("journalctl -n 150 -o cat -u 'tswarm*'; iptables -S; ip rule; systemctl --failed"));
    });
    after(async () => {
      await machine?.stop();
      rmSync(dir, { recursive: true, force: true });
    });

    it("gets rules from host add, which says so", async () => {
      const debFile = await writePackage(ROOT, "amd64", dir);
      const output = tsctl("host", "add", "--package", debFile, "--advertise-addr", ADDRESS, "admin@machine");
      expect(output).to.contain(`${firewall}: added`).and.to.contain("Docker (iptables-nft): added");
      tsctl("image", "load", "-i", (await ensureImages()).images.find(({ name }) => name === BUSYBOX)!.archive);
      tsctl("network", "create", "--driver", "overlay", "backend");
      const web = ["--name", "web", "--hostname", "web", "--network", "backend", "-p", `${PORTS.ingress}:80`];
      tsctl("service", "create", "--detach", ...web, ...SERVE);
      const ports = ["-p", `${PORTS.host}:80`, "-p", `127.0.0.1:${PORTS.loopback}:80`];
      tsctl("run", "-d", "--name", "solo", "--hostname", "solo", "--restart", "always", ...ports, ...SERVE);
      await expectReachability();
    });

    it("works after a reboot", async () => {
      await machine.reboot();
      await expectReachability();
    });

    it("works after Docker and the network manager have restarted, and the firewall was reloaded", async () => {
      machine.sh(`systemctl restart docker ${manager} && ${reload}`);
      await expectReachability();
    });

    it("has no rule left after the package is removed", () => {
      expect(rulesOfTswarm()).to.contain("TSWARM-FORWARD");
      machine.sh("apt-get remove -q -y tswarm");
      expect(rulesOfTswarm()).to.equal("");
    });
  });
