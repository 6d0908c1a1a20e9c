// A virtual machine with a plain Debian: systemd, an SSH server, and a disk. The system is installed once with
// mmdebstrap and cached in build/debian-machine/. Changes of a machine to its disk are lost when it ends.
import { spawn } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { freePort } from "#base/testing/free-port.ts";
import { FIXED_ADDRESSES, SOFTWARE } from "#test-cluster/harness/machines/accelerator.ts";
import { ROOT } from "#test-cluster/harness/namespaces/cluster.ts";
import { run, sleep } from "#test-cluster/harness/namespaces/system.ts";
import {
  commandLine,
  installDebian,
  PACKAGES,
  type Suite,
  type System,
} from "#test-cluster/release/install/debian-system.ts";

export type DebianMachine = {
  /** Configuration file for `ssh`. It defines the host "machine", with the users root and admin, who can use sudo. */
  readonly sshConfig: string;
  /** The port on 127.0.0.1 that leads to one of the machine's `ports`. */
  forwardedPort(port: number): number;
  /** Runs a shell script as root. */
  sh(script: string): string;
  /** Runs `reboot`, and resolves when the system is up again. */
  reboot(): Promise<void>;
  /** Runs `poweroff`. Resolves with the output of the console when the machine has ended. */
  powerOff(): Promise<string>;
  stop(): Promise<void>;
};

/** Programs that a plain Debian lacks. Each set has a disk of its own. */
export type Additions = Pick<System, "packages" | "disabledUnits"> & { readonly name: string };

type Options = {
  readonly additions?: Additions;
  /** TCP ports that can be reached from outside, besides that of SSH. */
  readonly ports?: readonly number[];
};

const SSH_PORT = 22;
const BOOT_TIMEOUT_MS = 600_000;

const build = (suite: Suite, additions: Additions, dir: string): void => {
  mkdirSync(dir, { recursive: true });
  run("ssh-keygen", ["-q", "-t", "ed25519", "-N", "", "-f", join(dir, "key")]);
  const authorizedKey = readFileSync(join(dir, "key.pub"), "utf8");
  installDebian(dir, { ...additions, suite, authorizedKey, users: ["root", "admin"] });
};

const ensureDisk = (suite: Suite, additions: Additions): string => {
  const key = createHash("sha256")
    .update(readFileSync(join(import.meta.dirname, "debian-system.ts")))
    .update(JSON.stringify([PACKAGES, additions]))
    .digest("hex")
    .slice(0, 16);
  const folder = join(ROOT, "build/debian-machine", `${suite}-${additions.name}`);
  const dir = join(folder, key);
  if (existsSync(dir)) return dir;
  // If mmdebstrap was killed, the machine's /proc and /dev may still be mounted below.
  run("rm", ["-rf", "--one-file-system", folder]);
  build(suite, additions, `${dir}.new`);
  renameSync(`${dir}.new`, dir);
  return dir;
};

/** Boots the machine, which takes a minute in software emulation. It ends with `stop`, and when this process dies. */
export const startDebianMachine = async (suite: Suite, options: Options = {}): Promise<DebianMachine> => {
  const { additions = { name: "plain" }, ports = [] } = options;
  const dir = ensureDisk(suite, additions);
  const forwarded = new Map<number, number>();
  for (const port of [SSH_PORT, ...ports]) forwarded.set(port, await freePort());
  const forwards = [...forwarded].map(([inner, outer]) => `hostfwd=tcp:127.0.0.1:${outer}-:${inner}`);
  const args = [
    ...[...SOFTWARE, "-m", "1024"],
    ...["-nodefaults", "-no-user-config", "-display", "none", "-serial", `file:${join(dir, "console")}`],
    ...["-kernel", join(dir, "vmlinuz"), "-initrd", join(dir, "initrd.img")],
    ...["-append", `${commandLine()} ${FIXED_ADDRESSES}`],
    ...["-drive", `if=virtio,format=raw,snapshot=on,file=${join(dir, "disk")}`, "-device", "virtio-rng-pci"],
    ...["-netdev", `user,id=net,restrict=on,${forwards.join(",")}`, "-device", "virtio-net-pci,netdev=net"],
  ];
  const machine = spawn("setpriv", ["--pdeathsig", "KILL", "qemu-system-x86_64", ...args], { stdio: "inherit" });
  const ended = new Promise<void>((resolve) => machine.once("close", () => resolve()));
  const stop = async (): Promise<void> => {
    machine.kill("SIGKILL");
    await ended;
  };
  const sshConfig = join(dir, "ssh_config");
  writeFileSync(
    sshConfig,
    `Host machine\nHostName 127.0.0.1\nPort ${forwarded.get(SSH_PORT)}\nIdentityFile ${join(dir, "key")}\n` +
      "StrictHostKeyChecking no\nUserKnownHostsFile /dev/null\nLogLevel ERROR\nConnectTimeout 20\n",
  );
  const sh = (script: string): string => run("ssh", ["-F", sshConfig, "root@machine", script]);
  /** Returns the boot id. */
  const waitForBoot = async (formerId?: string): Promise<string> => {
    for (const deadline = Date.now() + BOOT_TIMEOUT_MS; ; await sleep(2_000)) {
      try {
        const id = sh("systemctl is-system-running --wait >/dev/null && cat /proc/sys/kernel/random/boot_id");
        if (id === formerId) throw new Error("the machine has not shut down");
        return id;
      } catch (error) {
        if (Date.now() < deadline) continue;
        await stop();
        throw new Error(`the machine did not boot, see ${join(dir, "console")}`, { cause: error });
      }
    }
  };
  let bootId = await waitForBoot();
  /** The delay lets SSH end first. */
  const runSoon = (command: string): string =>
    sh(`systemd-run --quiet --on-active=1 --timer-property=AccuracySec=1 ${command}`);
  return {
    sshConfig,
    forwardedPort: (port) => forwarded.get(port)!,
    sh,
    stop,
    async reboot() {
      runSoon("reboot");
      bootId = await waitForBoot(bootId);
    },
    async powerOff() {
      runSoon("poweroff");
      await ended;
      return readFileSync(join(dir, "console"), "utf8");
    },
  };
};
