// A Debian host on which packages replace each other. A script stands in for systemd, which machine.test.ts has.
import { execFileSync } from "node:child_process";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { ROOT, type TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import type { NodeLayout } from "#test-cluster/harness/namespaces/layout.ts";
import { type DebianHost, joinHost, makeDebianHost } from "./debian-host.ts";

/** While its data folder has the file "hold", the agent is not restarted. So the test can act in the middle of an installation. */
const systemctl = (node: NodeLayout): string => `#!/bin/sh
runs() { [ -e /run/agent.pid ] && grep -qs '^State:.[^Z]' "/proc/$(cat /run/agent.pid)/status"; }
case " $* " in
  *" is-enabled "*) echo enabled ;;
  *" tswarm-firewall"*) ;;
  *" is-active "*) runs ;;
  *" daemon-reload "*) while [ -e /var/lib/tswarm/hold ]; do : >/var/lib/tswarm/held; sleep 0.5; done ;;
  *" stop "*) kill "$(cat /run/agent.pid)"; while runs; do sleep 0.05; done ;;
  *" start "* | *" restart "*)
    if runs; then kill "$(cat /run/agent.pid)"; fi
    while runs; do sleep 0.05; done
    ${joinHost(node)}
    env -i PATH=/usr/sbin:/usr/bin setsid bash -c 'for fd in {3..255}; do exec {fd}>&-; done; exec "$@"' agent \\
      tswarm-agent --cgroup-parent ${node.cgroup}/containers --hostname ${node.name} >>/var/lib/tswarm/agent.log 2>&1 </dev/null &
    echo $! >/run/agent.pid
    echo started >>/run/starts ;;
esac
`;

/** Removes what this machine has for other purposes: its package sources and hooks, and its ban on starting services. */
const PREPARE = `rm -rf /usr/sbin/policy-rc.d /var/lib/man-db/auto-update /var/lib/apt/lists/*_* /etc/apt/apt.conf.d/* /etc/apt/sources.list*
mkdir -p /run/systemd/system
printf %s "$1" >/usr/bin/systemctl`;

/** Builds the package of a checkout, unless it exists. */
export const packageOf = (root: string): { readonly path: string; readonly version: string } => {
  const version = execFileSync(join(root, "bin/tsctl"), ["--version"], { encoding: "utf8" }).trim();
  const architecture = execFileSync("dpkg", ["--print-architecture"], { encoding: "utf8" }).trim();
  const path = join(root, `build/tswarm_${version}_${architecture}.deb`);
  if (root === ROOT || !existsSync(path)) execFileSync(process.execPath, ["scripts/deb.ts"], { cwd: root });
  return { path, version };
};

/** /run/starts gets a line for each start of the agent. */
export const makeUpgradedHost = (cluster: TestCluster, node: NodeLayout, publicKey: string): DebianHost => {
  const host = makeDebianHost(cluster, node.name, publicKey);
  cluster.onHost(node.name, "chroot", join(node.dir, "root"), "sh", "-ec", PREPARE, "prepare", systemctl(node));
  return host;
};
