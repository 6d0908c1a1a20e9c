// Turns a host of a test cluster into a Debian system of its own with an SSH server: a writable copy of this machine's
// root filesystem, in which packages can be installed and removed. It has no systemd, so the agent is started here.
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import type { NodeLayout } from "#test-cluster/harness/namespaces/layout.ts";
import { startInNode } from "#test-cluster/harness/namespaces/namespace-hosts.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";

export type DebianHost = {
  /** Runs a shell script as root and returns its output. */
  sh(script: string): string;
  /** Starts the agent of the installed package. */
  startAgent(): void;
  /** Replaces systemd's programs, so that `install.sh` accepts the host, and the package's installation starts the agent. */
  imitateSystemd(): void;
};

// The agent's data can't be on an overlay, because the root filesystems of containers are overlays too.
const PREPARE = `
root="$1/root"
mkdir -p "$root" "$1/layers"
mount -t tmpfs layers "$1/layers"
mkdir "$1/layers/upper" "$1/layers/work"
mount -t overlay -o "lowerdir=/,upperdir=$1/layers/upper,workdir=$1/layers/work" root "$root"
for name in proc sys dev; do mount --rbind "/$name" "$root/$name"; done
mount -t tmpfs -o mode=755 run "$root/run"
# The settings of this machine's shell could take long at each login.
mount -t tmpfs -o mode=700 home "$root/root"
mkdir -p "$root/var/lib/tswarm" "$root/root/.ssh"
mount --bind "$1/data" "$root/var/lib/tswarm"
cp "$2" "$root/root/.ssh/authorized_keys"
chmod 700 "$root/root/.ssh"
dropbearkey -t ed25519 -f "$root/etc/host-key"`;

/** A script that moves its shell into the host's cgroups. The cluster ends only the processes in those. */
export const joinHost = ({ cgroup }: NodeLayout): string =>
  `for file in /sys/fs/cgroup/${cgroup}/host/cgroup.procs /sys/fs/cgroup/*/${cgroup}/host/cgroup.procs
  do [ ! -e "$file" ] || echo $$ >"$file"; done`;

/** @param publicKey file with the SSH key that may log in as root */
export const makeDebianHost = (cluster: TestCluster, name: string, publicKey: string): DebianHost => {
  const node = cluster.node(name);
  const inRoot = ["chroot", join(node.dir, "root"), "sh", "-ec"];
  cluster.onHost(name, "sh", "-ec", PREPARE, "prepare", node.dir, publicKey);
  const start = (script: string, logName: string): void => void startInNode(node, [...inRoot, script], logName);
  start("exec dropbear -F -E -s -r /etc/host-key -P /run/dropbear.pid", "ssh.log");
  const sh = (script: string): string => cluster.onHost(name, inRoot[0]!, ...inRoot.slice(1), script);
  const agent = `/usr/sbin/tswarm-agent --cgroup-parent ${node.cgroup}/containers --hostname ${name}`;
  const writeProgram = (path: string, script: string): void =>
    void sh(`cat >${path} <<'END'\n#!/bin/sh\n${script}\nEND\nchmod 755 ${path}`);
  return {
    sh,
    startAgent: () => start(`exec ${agent}`, "agent.log"),
    imitateSystemd: () => {
      // Without the last file, dpkg does not rebuild the index of manual pages.
      sh("mkdir -p /run/systemd/system; rm -f /var/lib/man-db/auto-update");
      writeProgram("/usr/bin/systemctl", "exit 0");
      const launch = `setsid -f ${agent} >/run/agent.log 2>&1 </dev/null`;
      writeProgram("/usr/bin/deb-systemd-invoke", `[ $1 = start ] || exit 0\n${joinHost(node)}\n${launch}`);
    },
  };
};

/**
 * Gives the namespace of the cluster's switch an address, so that it can be a user's machine. Creates `dir`/key.pub for the
 * hosts, and `dir`/bin/ssh, which logs in with that key.
 */
export const makeLaptop = (cluster: TestCluster, address: string, dir: string): void => {
  run("ip", ["-n", cluster.layout.switchNetns, "addr", "add", `${address}/24`, "dev", "br0"]);
  run("ssh-keygen", ["-q", "-t", "ed25519", "-N", "", "-f", join(dir, "key")]);
  writeFileSync(
    join(dir, "ssh_config"),
    `Host *\nUser root\nIdentityFile ${dir}/key\nStrictHostKeyChecking no\nUserKnownHostsFile /dev/null\nLogLevel ERROR\n`,
  );
  // `ssh` reads its configuration from the home folder of the real user. Choose another file.
  mkdirSync(join(dir, "bin"), { recursive: true });
  writeFileSync(join(dir, "bin/ssh"), `#!/bin/sh\nexec /usr/bin/ssh -F ${dir}/ssh_config "$@"\n`, { mode: 0o755 });
};
