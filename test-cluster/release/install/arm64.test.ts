// Runs a container with the package for arm64, in an emulated machine. No program for arm64 runs on this host, so Debian's
// packages are only unpacked.
import { execFile } from "node:child_process";
import { cpSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect } from "chai";
import { packInitrd, unpackDebian } from "#test-cluster/harness/machines/root-image.ts";
import { ROOT } from "#test-cluster/harness/namespaces/cluster.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";

const PACKAGES = [
  ...["linux-image-cloud-arm64", "kmod", "busybox-static", "dash", "coreutils", "util-linux", "mount"],
  ...["crun", "conmon", "libnftables1", "libstdc++6", "libatomic1"],
];

/** The container waits for its health check, which needs one of the cross-compiled C programs. */
const GUEST = `set -ex
export PATH=/usr/sbin:/usr/bin HOME=/root
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t cgroup2 cgroup2 /sys/fs/cgroup
mount -t tmpfs -o mode=755 run /run
mount -t tmpfs data /var/lib
modprobe virtio_net
for link in lo eth0; do busybox ip link set $link up; done
busybox ip address add 192.0.2.1/24 dev eth0
tswarm-agent --hostname arm &
until [ -S /run/tswarm/tswarm.sock ]; do kill -0 $!; sleep 2; done
tsctl cluster init --advertise-addr 192.0.2.1
tsctl image import /guest/image.tar localhost/busybox:1
tsctl run --health-cmd 'busybox touch /healthy' --health-interval 2s localhost/busybox:1 \\
  sh -c 'until [ -e /healthy ]; do busybox sleep 1; done; echo "a container ran on $(busybox uname -m)"'
busybox poweroff -f
`;

const LIMIT_MS = 900_000;

describe("tswarm on arm64", () => {
  let dir: string;
  before(() => {
    dir = mkdtempSync(join(tmpdir(), "tswarm-arm64-"));
  });
  after(() => rmSync(dir, { recursive: true, force: true }));

  const addGuestFiles = (root: string): void => {
    const image = join(dir, "image");
    cpSync(join(root, "usr/bin/busybox"), join(image, "bin/busybox"));
    symlinkSync("busybox", join(image, "bin/sh"));
    mkdirSync(join(root, "guest"));
    run("tar", ["-C", image, "-cf", join(root, "guest/image.tar"), "."]);
    writeFileSync(join(root, "guest/init.sh"), GUEST);
    writeFileSync(join(root, "etc/passwd"), "root:x:0:0:root:/root:/bin/sh\n");
    for (const name of ["hosts", "resolv.conf"]) writeFileSync(join(root, "etc", name), "");
  };

  it("runs a container with a health check", async () => {
    const root = join(dir, "root");
    const [initrd, disk, output] = ["initrd", "disk", "console"].map((name) => join(dir, name));
    unpackDebian(root, PACKAGES, "arm64");
    run(process.execPath, [join(ROOT, "scripts/deb.ts"), "arm64"]);
    const version = readFileSync(join(ROOT, "dist/version"), "utf8").trim();
    run("dpkg-deb", ["--extract", join(ROOT, `build/tswarm_${version}_arm64.deb`), root]);
    addGuestFiles(root);
    const kernel = join(root, `boot/vmlinuz-${readdirSync(join(root, "lib/modules"))[0]}`);
    packInitrd(root, join(dir, "early"), initrd);
    run("mkfs.erofs", ["--quiet", disk, root]);
    const args = [
      // Newer CPUs sign pointers, which is slow to emulate.
      ...["-machine", "virt", "-cpu", "cortex-a72", "-accel", "tcg,tb-size=512", "-m", "2048"],
      ...["-nodefaults", "-no-user-config", "-display", "none", "-no-reboot", "-serial", `file:${output}`],
      ...["-kernel", kernel, "-initrd", initrd, "-append", "console=ttyAMA0 quiet panic=-1 mitigations=off"],
      ...["-drive", `if=virtio,format=raw,readonly=on,file=${disk}`],
      ...["-netdev", "user,id=net,restrict=on", "-device", "virtio-net-pci,netdev=net,romfile="],
    ];
    const qemu = ["--pdeathsig", "KILL", "qemu-system-aarch64", ...args];
    const failure = await promisify(execFile)("setpriv", qemu, { timeout: LIMIT_MS }).then(() => "", String);
    const printed = readFileSync(output, "utf8");
    expect(printed.includes("a container ran on aarch64"), `${failure}\n${printed}`).to.equal(true);
  });
});
