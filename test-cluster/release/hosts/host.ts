// The host of one node, as profiles and their tests use it.
import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { unpackPackage } from "#base/testing/debian-package.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import type { NodeLayout } from "#test-cluster/harness/namespaces/layout.ts";
import { startInNode } from "#test-cluster/harness/namespaces/namespace-hosts.ts";

export type Host = NodeLayout & {
  readonly cluster: TestCluster;
  /** The NAT router in front of it (homes.ts). */
  readonly home?: { readonly site: string; readonly enter: (...command: string[]) => string[] };
  /** Runs a shell script that ends at its first error, and returns its stdout. `args` are its $1, $2, … */
  sh(script: string, ...args: string[]): Promise<string>;
  /** Starts a program that ends with the host. Its output goes to the file `log` in the node's folder. */
  start(command: readonly string[], log: string): void;
};

export const hostOf = (cluster: TestCluster, name: string): Host => ({
  ...cluster.node(name),
  cluster,
  async sh(script, ...args) {
    const [program, ...words] = cluster.command(name, "sh", "-ec", script, "sh", ...args);
    return (await promisify(execFile)(program!, words)).stdout;
  },
  start(command, log) {
    const node = cluster.node(name);
    if (cluster.kind === "namespaces") startInNode(node, command, log);
    else cluster.onHost(name, "sh", "-c", 'setsid -f "$@" </dev/null >>"$0" 2>&1', join(node.dir, log), ...command);
  },
});

// The folders of the test clusters are in /var/lib, and must stay shared with the machine.
const PRIVATE_FILES = `
[ "$(readlink /proc/self/ns/mnt)" != "$(readlink "/proc/$2/ns/mnt")" ]
private=/run/tswarm-test-private
[ ! -d $private ] || exit 0
mount -t tmpfs -o mode=755 run /run
mkdir -p /run/lock $private/cluster
mount --rbind "$1" $private/cluster
for folder in /etc /usr /var/lib /var/log /opt; do
  mkdir -p $private/upper$folder $private/work$folder
  mount -t overlay -o lowerdir=$folder,upperdir=$private/upper$folder,workdir=$private/work$folder private $folder
done
mount --move $private/cluster "$1"`;

/**
 * Gives a host of namespaces an empty /run, and its own copies of /etc, /usr, /opt, /var/lib and /var/log. What it writes
 * there ends with the cluster. Call it before the agent starts. A second call does nothing.
 */
export const makeFilesPrivate = async (host: Host): Promise<void> => {
  if (host.cluster.kind === "namespaces") await host.sh(PRIVATE_FILES, host.cluster.layout.dir, String(process.pid));
};

// Programs are large, so /usr gets links.
const INSTALL = `
for package; do
  cp --archive --symbolic-link --remove-destination "$package/usr/." /usr
  for folder in etc lib bin sbin; do [ ! -d "$package/$folder" ] || cp --archive "$package/$folder/." /$folder/; done
done`;

/** Makes the files of Debian packages appear on this host only. Their scripts are not run. */
export const installPackages = async (host: Host, packages: readonly string[]): Promise<void> => {
  await makeFilesPrivate(host);
  await host.sh(INSTALL, ...packages.map(unpackPackage));
};
