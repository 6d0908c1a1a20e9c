// Installs a plain Debian for virtual machines: systemd, an SSH server, and the packages that tswarm needs, so that it
// can be installed without a network.
import { mkdirSync, readdirSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { HOST_PACKAGES } from "#base/host-packages.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";

/** The releases that tswarm supports: Debian 12 and 13. */
export const SUITES = ["bookworm", "trixie"] as const;
export type Suite = (typeof SUITES)[number];

export const PACKAGES = [
  ...["systemd-sysv", "dbus", "udev", "openssh-server", "iproute2", "procps", "sudo"],
  ...["libstdc++6", "libatomic1"],
  // As install.sh, mmdebstrap leaves out what these only recommend, such as netavark.
  ...HOST_PACKAGES.map(({ name }) => name),
];
/** The first network interface gets its address by DHCP. */
const NETWORK = "[Match]\nName=eth0\n[Network]\nDHCP=yes\n";

/** The kernel's command line for the system. `root` is the device of its disk. */
export const commandLine = (root = "/dev/vda"): string => `console=ttyS0 root=${root} rw quiet net.ifnames=0`;

export type System = {
  readonly suite: Suite;
  /** The package of the kernel. The default starts fast, but has drivers only for QEMU and clouds. */
  readonly kernel?: string;
  /** Further packages. */
  readonly packages?: readonly string[];
  /** Units of those packages that must not start at boot. */
  readonly disabledUnits?: readonly string[];
  /** The public SSH key for the users. */
  readonly authorizedKey: string;
  /** They are created, except for root, and can use sudo without a password. */
  readonly users: readonly string[];
};

/** Creates the folder `dir` with the files disk (raw, with ext4), vmlinuz and initrd.img. */
export const installDebian = (dir: string, system: System): void => {
  const { suite, kernel = "linux-image-cloud-amd64", packages = [], disabledUnits = [], authorizedKey, users } = system;
  const root = join(dir, "root");
  const chroot = (...command: readonly string[]): void => void run("chroot", [root, ...command]);
  mkdirSync(dir, { recursive: true });
  run("mmdebstrap", [
    "--quiet",
    "--mode=root",
    "--variant=minbase",
    `--include=${[kernel, ...PACKAGES, ...packages].join(",")}`,
    suite,
    root,
  ]);
  for (const user of users) {
    const home = user === "root" ? "/root" : `/home/${user}`;
    if (user !== "root") chroot("useradd", "--create-home", "--shell", "/bin/bash", user);
    writeFileSync(join(root, "etc/sudoers.d", user), `${user} ALL=(ALL) NOPASSWD:ALL\n`, { mode: 0o440 });
    mkdirSync(join(root, home, ".ssh"), { recursive: true, mode: 0o700 });
    writeFileSync(join(root, home, ".ssh/authorized_keys"), authorizedKey, { mode: 0o600 });
    chroot("chown", "-R", `${user}:`, `${home}/.ssh`);
  }
  writeFileSync(join(root, "etc/hostname"), "machine\n");
  writeFileSync(join(root, "etc/hosts"), "127.0.0.1 localhost machine\n");
  writeFileSync(join(root, "etc/fstab"), "LABEL=root / ext4 defaults 0 1\n");
  writeFileSync(join(root, "etc/systemd/network/10-ssh.network"), NETWORK);
  chroot("systemctl", "enable", "--quiet", "systemd-networkd");
  for (const unit of disabledUnits) chroot("systemctl", "disable", "--quiet", unit);
  for (const name of ["vmlinuz", "initrd.img"]) {
    const file = readdirSync(join(root, "boot")).find((each) => each.startsWith(name))!;
    renameSync(join(root, "boot", file), join(dir, name));
  }
  run("truncate", ["--size=4G", join(dir, "disk")]);
  run("mke2fs", ["-q", "-t", "ext4", "-L", "root", "-d", root, join(dir, "disk")]);
  rmSync(root, { recursive: true });
};
