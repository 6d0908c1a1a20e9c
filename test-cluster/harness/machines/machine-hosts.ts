// Hosts of a test cluster that are virtual machines with Debian's kernel. Each has eth0 with the node's addresses, eth1
// without addresses on a segment of its own, and an own disk. Commands run over SSH, which uses a virtio port instead of
// the network. So they work regardless of the links, and need no third interface in the guest.
import { spawn } from "node:child_process";
import { closeSync, existsSync, openSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { accelerator, FIXED_ADDRESSES, isEmulated } from "#test-cluster/harness/machines/accelerator.ts";
import { createDataDisk } from "#test-cluster/harness/machines/data-disk.ts";
import { packProject } from "#test-cluster/harness/machines/project-disk.ts";
import { ensureBootFiles } from "#test-cluster/harness/machines/root-image.ts";
import type { Hosts } from "#test-cluster/harness/namespaces/hosts.ts";
import type { ClusterLayout, NodeLayout } from "#test-cluster/harness/namespaces/layout.ts";
import { joinCgroup, killCgroup, run } from "#test-cluster/harness/namespaces/system.ts";

const MEMORY_MIB = Number(process.env.TSWARM_TEST_MEMORY_MIB || 768);
const BOOT_TIMEOUT_S = 300;
const AGENT_TIMEOUT_S = 300;
const projectRoot = resolve(import.meta.dirname, "../../..");

const projectDisk = (cluster: ClusterLayout): string => join(cluster.dir, "project.erofs");
/** The machines start with copies of this disk. */
const dataDisk = (cluster: ClusterLayout): string => join(cluster.dir, "data.ext4");
const sshConfig = (node: NodeLayout): string => join(node.dir, "ssh_config");
const ssh = (node: NodeLayout): string[] => ["ssh", "-F", sshConfig(node)];

const kernelParametersPath = (node: NodeLayout): string => join(node.dir, "kernel-parameters");

/** Adds to the kernel's command line for all later boots of a machine. */
export const setKernelParameters = (node: NodeLayout, parameters: string): void =>
  writeFileSync(kernelParametersPath(node), parameters);

/** The parameters of the guest's `init.sh`. */
const bootParameters = (node: NodeLayout): string =>
  [
    "console=ttyS0 quiet panic=-1",
    ...(isEmulated() ? [FIXED_ADDRESSES] : []),
    `NAME=${node.name}`,
    `ADDRESSES=${node.ipv4}/24,${node.ipv6}/64`,
    `PROJECT=${projectRoot}`,
    `DISK=${node.dir}`,
    existsSync(kernelParametersPath(node)) ? readFileSync(kernelParametersPath(node), "utf8") : "",
  ].join(" ");

/** Two network interfaces: eth0 is connected to `port`, eth1 to `port` with the suffix "b". */
const interfaces = ({ port, ipv4 }: NodeLayout): string[] =>
  [port, `${port}b`].flatMap((tap, i) => {
    const [, , number, node] = ipv4.split(".").map((n) => Number(n).toString(16).padStart(2, "0"));
    return [
      ...["-netdev", `tap,id=${tap},ifname=${tap},script=no,downscript=no`],
      ...["-device", `virtio-net-pci,netdev=${tap},mac=52:54:00:${number}:${node}:0${i}`],
    ];
  });

const emulator = (cluster: ClusterLayout, node: NodeLayout): string[] => {
  const { kernel, initrd, root } = ensureBootFiles();
  const readOnly = [root, projectDisk(cluster)].flatMap((file) => [
    "-drive",
    `if=virtio,format=raw,readonly=on,file=${file}`,
  ]);
  return [
    ...["nsenter", `--net=/run/netns/${cluster.switchNetns}`, "qemu-system-x86_64"],
    // Use one CPU: two are not faster, and V8 once found its code tables corrupted with two emulated CPUs.
    ...[...accelerator(), "-m", String(MEMORY_MIB), "-daemonize", "-no-reboot"],
    ...["-nodefaults", "-no-user-config", "-display", "none", "-serial", `file:${join(node.dir, "console.log")}`],
    ...["-kernel", kernel, "-initrd", initrd, "-append", bootParameters(node)],
    ...[...readOnly, "-drive", `if=virtio,format=raw,file=nbd:unix:${join(node.dir, "disk.sock")}`],
    ...["-device", "virtio-serial-pci", "-device", "virtserialport,chardev=ssh"],
    ...["-chardev", `socket,id=ssh,path=${join(node.dir, "ssh.sock")},server=on,wait=off`],
    ...interfaces(node),
  ];
};

/**
 * Runs a program in the node's cgroup until it exits or moves to the background. Rejects with its output if it fails.
 */
const runInCgroup = async (node: NodeLayout, command: readonly string[]): Promise<void> => {
  const path = join(node.dir, "start.log");
  const log = openSync(path, "a");
  const child = spawn("sh", ["-c", 'read go; exec "$@" </dev/null', "start", ...command], {
    stdio: ["pipe", log, log],
    cwd: "/",
    // Background processes must not get the signals of this process's terminal.
    detached: true,
  });
  closeSync(log);
  joinCgroup(node.cgroup, child.pid!);
  const ended = new Promise<number | null>((done) => child.once("exit", done));
  child.stdin!.end("go\n");
  if ((await ended) === 0) return;
  const output = [path, join(node.dir, "console.log")].map((file) => {
    try {
      return readFileSync(file, "utf8").slice(-2000);
    } catch {
      return "";
    }
  });
  throw new Error(`${node.name} did not start: ${command[0]} failed\n${output.join("\n-- console:\n")}`);
};

/**
 * Boots the machine with the state that its disk has. The disk has a write cache, whose content is lost if the machine
 * is killed before it flushes. All other processes end when the emulator ends.
 */
const boot = async (cluster: ClusterLayout, node: NodeLayout): Promise<void> => {
  await killCgroup(node.cgroup);
  const socket = join(node.dir, "disk.sock");
  for (const name of ["disk.sock", "ssh.sock", "ssh.control"]) rmSync(join(node.dir, name), { force: true });
  const disk = ["--filter=exitlast", "--filter=cache", "file", join(node.dir, "disk"), "cache=writeback"];
  await runInCgroup(node, ["nbdkit", "--unix", socket, ...disk]);
  await runInCgroup(node, emulator(cluster, node));
  // All later commands use this connection. It also connects the agent's socket to the same path on this host.
  await runInCgroup(node, [...ssh(node), "-M", "-N", "-f", "-L", `${node.socket}:${node.socket}`, node.name]);
};

/**
 * The regular messages matter: the emulated serial port sometimes holds data back until something else is sent. They must
 * never end the connection, because a slow machine may not answer for long.
 */
const configureSsh = (node: NodeLayout): void =>
  writeFileSync(
    sshConfig(node),
    `User root
ServerAliveInterval 5
ServerAliveCountMax 100000
ProxyCommand socat - UNIX-CONNECT:${join(node.dir, "ssh.sock")}
ConnectTimeout ${BOOT_TIMEOUT_S}
ControlPath ${join(node.dir, "ssh.control")}
StreamLocalBindUnlink yes
StrictHostKeyChecking no
UserKnownHostsFile /dev/null
LogLevel ERROR
`,
  );

const quote = (word: string): string => `'${word.replaceAll("'", `'\\''`)}'`;

const command: Hosts["command"] = (node, words) => [...ssh(node), node.name, words.map(quote).join(" ")];

const onHost = (node: NodeLayout, script: string, ...args: string[]): string => {
  const [program, ...rest] = command(node, ["sh", "-c", script, "sh", node.dir, ...args]);
  return run(program!, rest).trim();
};

const isRunning = (node: NodeLayout): boolean => {
  try {
    onHost(node, "true");
    return true;
  } catch {
    return false;
  }
};

const START_AGENT = `
cd "$1"; timeout=$2; shift 2
rm -f run/tswarm.sock
export NODE_COMPILE_CACHE=$PWD/compile-cache
setsid sh -c 'echo $$ >agent.pid; cd /; exec "$@"' agent "$@" </dev/null >>agent.log 2>&1 &
for i in $(seq $((timeout * 5))); do
  [ ! -S run/tswarm.sock ] || exit 0
  kill -0 $! || break
  sleep 0.2
done
tail -c 2000 agent.log >&2
exit 1`;

export const machineHosts: Hosts = {
  async prepare(cluster, images) {
    packProject(projectDisk(cluster));
    await createDataDisk(dataDisk(cluster), images);
    const ns = cluster.switchNetns;
    run("ip", ["-n", ns, "link", "add", "br1", "type", "bridge", "forward_delay", "0", "mcast_snooping", "0"]);
    run("ip", ["-n", ns, "link", "set", "br1", "up"]);
  },
  async start(cluster, node) {
    run("cp", ["--sparse=always", dataDisk(cluster), join(node.dir, "disk")]);
    configureSsh(node);
    for (const [bridge, tap] of [
      ["br0", node.port],
      ["br1", `${node.port}b`],
    ] as const) {
      run("ip", ["-n", cluster.switchNetns, "tuntap", "add", tap, "mode", "tap", "vnet_hdr"]);
      run("ip", ["-n", cluster.switchNetns, "link", "set", tap, "master", bridge, "up"]);
    }
    await boot(cluster, node);
  },
  async boot(cluster, node) {
    if (!isRunning(node)) await boot(cluster, node);
  },
  command,
  agentPid: (node) => Number(onHost(node, 'p=$(cat "$1/agent.pid") && kill -0 "$p" && echo "$p" || echo 0')),
  managerPid: (node) =>
    Number(onHost(node, 'pgrep -P "$(cat "$1/agent.pid")" -f "manager(\\.mjs|/main\\.ts)" || echo 0')),
  async startAgent(node, agent) {
    const [program, ...args] = command(node, [
      "sh",
      "-c",
      START_AGENT,
      "sh",
      node.dir,
      String(AGENT_TIMEOUT_S),
      ...agent,
    ]);
    await runInCgroup(node, [program!, ...args]);
  },
  kill: (node) => killCgroup(node.cgroup),
};
