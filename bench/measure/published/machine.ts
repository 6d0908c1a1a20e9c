// A virtual machine in which both tswarm and Docker can run on hosts that are namespaces.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { unpackPackage } from "#base/testing/debian-package.ts";
import { ensureDocker } from "#test-cluster/harness/images/docker.ts";
import { ensureImages } from "#test-cluster/harness/images/images.ts";
import { isEmulated } from "#test-cluster/harness/machines/accelerator.ts";
import { ROOT } from "#test-cluster/harness/namespaces/cluster.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";
import { IMAGE } from "../tasks.ts";

const MEMORY_MIB = 3072;

/** Runs Node.js with the script's arguments inside the machine. */
const GUEST = `
# dockerd loads these on a host of its own, but can't on those of a test cluster.
modprobe -a br_netfilter ip_vs
# The machine has fewer files than an installed Debian.
for program in iptables ip6tables; do ln -s xtables-nft-multi /usr/sbin/$program; done
ln -s busybox /usr/bin/hostname
rm -r /var/run
ln -s /run /var/run
mkdir -p /opt /var/tmp/lib /var/tmp/build /var/tmp/work
# Containers need another file system than the overlay at the root.
mount --bind /var/tmp/lib /var/lib
# The project is read-only.
mount -t overlay -o lowerdir=build,upperdir=/var/tmp/build,workdir=/var/tmp/work overlay build
export NODE_COMPILE_CACHE=/var/tmp/compile-cache
# Polls would take much of the only CPU from the daemons, which run in other cgroups.
echo +cpu >/sys/fs/cgroup/cgroup.subtree_control
mkdir /sys/fs/cgroup/bench
echo 20 >/sys/fs/cgroup/bench/cpu.weight
echo $$ >/sys/fs/cgroup/bench/cgroup.procs
node "$@" || { tail -n 20 build/test-logs/*/*; exit 1; }`;

export const dockerVersion = (): string => run(join(ensureDocker(), "dockerd"), ["--version"]).trim();

/** Runs a program of this project in a new machine, and passes on its output. */
export const runInMachine = async (program: string, ...args: string[]): Promise<void> => {
  const { images } = await ensureImages();
  const busybox = images.find(({ name }) => name === IMAGE)!.archive;
  const kind = isEmulated()
    ? "an EMULATED virtual machine. Its ratios may differ from those of hardware"
    : "a virtual machine with KVM";
  console.log(`\nAll that follows runs in ${kind}.`);
  const env = {
    ...process.env,
    TSWARM_TEST_MEMORY_MIB: String(MEMORY_MIB),
    TSWARM_TEST_BUILT: [ensureDocker(), unpackPackage("runc"), busybox].join(":"),
  };
  const words = [
    join(ROOT, "test-cluster/harness/machines/main.ts"),
    "run",
    "sh",
    "-ec",
    GUEST,
    "sh",
    program,
    ...args,
  ];
  const [code] = await once(spawn(process.execPath, words, { env, stdio: "inherit" }), "exit");
  if (code !== 0) throw new Error("the benchmark failed in the virtual machine");
};
