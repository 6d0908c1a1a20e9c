// Hosts of a test cluster that consist of a network, mount and UTS namespace with an own directory and cgroup.
import { type ChildProcess, spawn } from "node:child_process";
import { closeSync, existsSync, mkdirSync, openSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { publishNamespace } from "#base/node/manager-address.ts";
import { imageStore } from "#test-cluster/harness/images/image-store.ts";
import type { Hosts } from "#test-cluster/harness/namespaces/hosts.ts";
import type { ClusterLayout, HostLayout, NodeLayout } from "#test-cluster/harness/namespaces/layout.ts";
import { preferCgroup, spareFromOomKiller } from "#test-cluster/harness/namespaces/priorities.ts";
import { isAlive, joinCgroup, killCgroup, run, sleep } from "#test-cluster/harness/namespaces/system.ts";

/** Holds the id of the process that keeps a host's namespaces alive. */
const holderFile = (node: HostLayout): string => join(node.dir, "holder.pid");
const holderOf = (node: HostLayout): number => Number(readFileSync(holderFile(node), "utf8"));
const agentFile = (node: NodeLayout): string => join(node.dir, "agent.pid");

// Sets up the host's /sys with its own network namespace and the machine's cgroups. On machines with cgroup v1 and v2,
// it hides the v2 hierarchy, which crun refuses. `ip netns exec` would leave /sys/fs/cgroup empty.
const HOLDER = `
hostname "$1"
mount --make-rprivate /
mkdir -p "$2/cgroup"
mount --rbind /sys/fs/cgroup "$2/cgroup"
if [ ! -e /sys/fs/cgroup/cgroup.procs ] && [ -e /sys/fs/cgroup/unified/cgroup.procs ]; then umount "$2/cgroup/unified"; fi
mkdir -p /run/wireguard
mount -t tmpfs tmpfs /run/wireguard
umount -l /sys
mount -t sysfs sysfs /sys
mount --rbind "$2/cgroup" /sys/fs/cgroup
ip link set lo up
exec sleep infinity`;

const startHolder = async (node: HostLayout): Promise<void> => {
  const enter = ["nsenter", `--net=/run/netns/${node.netns}`, "unshare", "--mount", "--uts"];
  const [program, ...args] = [...enter, "sh", "-ec", HOLDER, "holder", node.name, node.dir];
  const child = spawn(program!, args, { detached: true, stdio: "ignore" });
  child.unref();
  const pid = child.pid!;
  joinCgroup(`${node.cgroup}/host`, pid);
  // Against the node's containers, and against the other programs of this machine.
  for (const group of [`${node.cgroup}/host`, dirname(node.cgroup)]) preferCgroup(group);
  // Each program replaces itself with the next one under the same process id. The last one is `sleep`.
  for (let tries = 0; readFileSync(`/proc/${pid}/comm`, "utf8").trim() !== "sleep"; tries++) {
    if (tries > 500) throw new Error(`the namespaces of ${node.name} were not created within 5 s`);
    await sleep(10);
  }
  writeFileSync(holderFile(node), String(pid));
};

const connect = ({ switchNetns: ns }: ClusterLayout, { port, netns, ipv4, ipv6 }: HostLayout): void => {
  run("ip", ["netns", "add", netns]);
  run("ip", ["-n", ns, "link", "add", port, "type", "veth", "peer", "name", "eth0", "netns", netns]);
  run("ip", ["-n", ns, "link", "set", port, "master", "br0", "up"]);
  run("ip", ["-n", netns, "link", "set", "eth0", "up"]);
  run("ip", ["-n", netns, "addr", "add", `${ipv4}/24`, "dev", "eth0"]);
  run("ip", ["-n", netns, "addr", "add", `${ipv6}/64`, "dev", "eth0", "nodad"]);
};

const agentPid = (node: NodeLayout): number => {
  if (!existsSync(agentFile(node))) return 0;
  const pid = Number(readFileSync(agentFile(node), "utf8"));
  return isAlive(pid) ? pid : 0;
};

const command = (node: HostLayout, words: readonly string[]): string[] => {
  const holder = holderOf(node);
  return [
    "nsenter",
    `--mount=/proc/${holder}/ns/mnt`,
    `--uts=/proc/${holder}/ns/uts`,
    `--net=/proc/${holder}/ns/net`,
    ...words,
  ];
};

/**
 * Starts a program in the namespaces and the cgroup of a host. It continues after this process.
 * @param logName the file in the node's folder that gets its output
 * @return its process id
 */
export const startInNode = (node: HostLayout, words: readonly string[], logName: string): number => {
  const log = openSync(join(node.dir, logName), "a");
  // The shell waits until it is in the cgroup, so that all its child processes are in there too.
  const child: ChildProcess = spawn("sh", ["-c", 'read go; exec "$@"', "start", ...command(node, words)], {
    detached: true,
    stdio: ["pipe", log, log],
    cwd: "/",
  });
  closeSync(log);
  joinCgroup(`${node.cgroup}/host`, child.pid!);
  child.stdin!.end("go\n");
  child.unref();
  return child.pid!;
};

export const startHost = async (cluster: ClusterLayout, host: HostLayout): Promise<void> => {
  mkdirSync(join(host.dir, "data"), { recursive: true });
  connect(cluster, host);
  await startHolder(host);
};

export const killHost = (host: HostLayout): Promise<void> => killCgroup(host.cgroup, holderOf(host));

export const namespaceHosts: Hosts = {
  async prepare(cluster, images) {
    if (images.length === 0) return;
    const store = await imageStore(images);
    // An agent replaces and removes the files of its store, but never writes to them. So nodes can share them.
    const link = statSync(store).dev === statSync(cluster.dir).dev ? ["--link"] : [];
    for (const node of cluster.nodes) {
      mkdirSync(join(node.dir, "data"), { recursive: true });
      run("cp", ["--archive", ...link, store, join(node.dir, "data/images")]);
    }
  },
  async start(cluster, node) {
    await startHost(cluster, node);
    publishNamespace(node.socket, node.netns);
  },
  boot: async () => {},
  command,
  agentPid,
  managerPid(node) {
    const agent = agentPid(node);
    if (agent === 0) return 0;
    const children = readFileSync(`/proc/${agent}/task/${agent}/children`, "utf8").trim().split(" ");
    return Number(
      children.find(
        (pid) => pid !== "" && /manager(\.mjs|\/main\.ts)/.test(readFileSync(`/proc/${pid}/cmdline`, "utf8")),
      ) ?? 0,
    );
  },
  async startAgent(node, agent) {
    rmSync(node.socket, { force: true });
    const pid = startInNode(node, agent, "agent.log");
    spareFromOomKiller(pid);
    writeFileSync(agentFile(node), String(pid));
    for (const deadline = Date.now() + 120_000; !existsSync(node.socket); await sleep(10)) {
      if (!isAlive(pid))
        throw new Error(
          `the agent of ${node.name} ended: ${readFileSync(join(node.dir, "agent.log"), "utf8").slice(-2000)}`,
        );
      if (Date.now() > deadline)
        throw new Error(`the agent of ${node.name} does not answer, see ${node.dir}/agent.log`);
    }
  },
  kill: killHost,
};
