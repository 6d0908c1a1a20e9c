// Debian's dockerd on a host of a test cluster, for comparisons. It is not installed, and changes nothing outside of that host.
import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { unpackPackage } from "#base/testing/debian-package.ts";
import { eventually } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/netns/cluster.ts";
import { startInNode } from "#test-cluster/netns/namespace-hosts.ts";

/** The command line of Debian's `docker`, connected to a socket. */
export const dockerCommand = (socket: string): string[] => [
  join(unpackPackage("docker.io"), "usr/bin/docker"),
  ...["--host", `unix://${socket}`],
];

export const docker = (socket: string, ...args: string[]): string => {
  const [program, ...flags] = dockerCommand(socket);
  return execFileSync(program!, [...flags, ...args], { encoding: "utf8", stdio: "pipe", maxBuffer: 64 << 20 });
};

/** Starts dockerd with its default settings on a host without an agent. It ends with the cluster. Returns its socket. */
export const startDockerd = async (cluster: TestCluster, name: string): Promise<string> => {
  const node = cluster.node(name);
  const socket = join(node.dir, "run/docker.sock");
  const folders = ["docker.io", "containerd", "runc"].map(unpackPackage);
  const path = [...folders.flatMap((folder) => [`${folder}/usr/bin`, `${folder}/usr/sbin`]), process.env.PATH];
  const config = {
    hosts: [`unix://${socket}`],
    "data-root": join(node.dir, "data"),
    "cgroup-parent": `/${node.cgroup}/containers`,
    "exec-opts": ["native.cgroupdriver=cgroupfs"],
    "deprecated-key-path": join(node.dir, "key.json"),
  };
  const file = join(node.dir, "daemon.json");
  writeFileSync(file, JSON.stringify(config));
  // dockerd and containerd have fixed paths there.
  for (const folder of ["/run", "/opt"]) cluster.onHost(name, "mount", "-t", "tmpfs", "tmpfs", folder);
  startInNode(node, ["env", `PATH=${path.join(":")}`, "dockerd", "--config-file", file], "dockerd.log");
  await eventually("dockerd answers", 10_000, () => docker(socket, "version"));
  return socket;
};
