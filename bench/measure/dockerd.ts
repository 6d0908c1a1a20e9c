// Docker of Debian 13 on a host of a test cluster, for comparisons. It is not installed, and changes nothing outside of that host.
import { execFileSync } from "node:child_process";
import { mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { unpackPackage } from "#base/testing/debian-package.ts";
import { eventually } from "#test-cluster/e2e/fixture.ts";
import { ensureDocker } from "#test-cluster/harness/images/docker.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { startInNode } from "#test-cluster/harness/namespaces/namespace-hosts.ts";
import { engineSocket } from "./engine-client.ts";

/** The command line of `docker`, connected to a socket. */
export const dockerCommand = (socket: string): string[] => [
  join(ensureDocker(), "docker"),
  "--host",
  `unix://${socket}`,
];

export const docker = (socket: string, ...args: string[]): string => {
  const [program, ...flags] = dockerCommand(socket);
  return execFileSync(program!, [...flags, ...args], { encoding: "utf8", stdio: "pipe", maxBuffer: 64 << 20 });
};

/** Prepares a host without an agent for dockerd with its default settings. Returns the command line that starts it there. */
export const prepareDockerd = (cluster: TestCluster, name: string): string[] => {
  const node = cluster.node(name);
  const socket = engineSocket(node);
  const runc = unpackPackage("runc");
  const stubs = join(node.dir, "bin");
  const path = [stubs, ensureDocker(), `${runc}/usr/bin`, `${runc}/usr/sbin`, process.env.PATH];
  const config = {
    hosts: [`unix://${socket}`],
    "data-root": join(node.dir, "data"),
    "cgroup-parent": `/${node.cgroup}/containers`,
    "exec-opts": ["native.cgroupdriver=cgroupfs"],
  };
  const file = join(node.dir, "daemon.json");
  writeFileSync(file, JSON.stringify(config));
  // dockerd and containerd have fixed paths there.
  for (const folder of ["/run", "/opt"]) cluster.onHost(name, "mount", "-t", "tmpfs", "tmpfs", folder);
  // Swarm writes to /var/lib/docker despite `data-root`. The host gets a /var/lib that has only its own folder.
  cluster.onHost(name, "mount", "--rbind", "--mkdir", node.dir, join("/run/root", node.dir));
  cluster.onHost(name, "mount", "--rbind", "/run/root/var/lib", "/var/lib");
  // It would raise limits in kernel.keys, which belong to no namespace.
  cluster.onHost(name, "mount", "--bind", "-o", "ro", "/proc/sys/kernel", "/proc/sys/kernel");
  // It would load br_netfilter, which makes the machine's own bridges pass their frames through its firewall.
  mkdirSync(stubs);
  symlinkSync("/bin/false", join(stubs, "modprobe"));
  // Swarm would ask a registry before each task, although the node has the image.
  const environment = [`PATH=${path.join(":")}`, "DOCKER_SERVICE_PREFER_OFFLINE_IMAGE=1"];
  return ["env", ...environment, "dockerd", "--config-file", file];
};

/** Starts dockerd on a host without an agent. It ends with the cluster. Returns its socket. */
export const startDockerd = async (cluster: TestCluster, name: string): Promise<string> => {
  const node = cluster.node(name);
  const socket = engineSocket(node);
  startInNode(node, prepareDockerd(cluster, name), "dockerd.log");
  await eventually("dockerd answers", 10_000, () => docker(socket, "version"));
  return socket;
};
