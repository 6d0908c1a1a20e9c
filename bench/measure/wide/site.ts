// The hosts of `bench/wide.ts`: a cluster with default settings, a laptop, and a swarm. Two hosts are far from the others.
import { spawn } from "node:child_process";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { eventually } from "#test-cluster/e2e/fixture.ts";
import { ensureImages } from "#test-cluster/harness/images/images.ts";
import { ROOT, type TestCluster, tsctl } from "#test-cluster/harness/namespaces/cluster.ts";
import { formCluster } from "#test-cluster/harness/namespaces/form.ts";
import type { NodeLayout } from "#test-cluster/harness/namespaces/layout.ts";
import { joinCgroup, run } from "#test-cluster/harness/namespaces/system.ts";
import { docker, dockerCommand, startDockerd } from "../dockerd.ts";
import { engineSocket } from "../engine-client.ts";
import { initCluster, joinCluster } from "../engine-nodes.ts";

export const IMAGE = "localhost/busybox:1";
export const ROUND_TRIP_MS = 50;
const ROLES = ["manager", "worker", "secondWorker", "farWorker", "laptop", "dockerd", "secondDockerd"] as const;
export const HOSTS = ROLES.length;

export type Site = Readonly<Record<(typeof ROLES)[number], NodeLayout>> & {
  readonly cluster: TestCluster;
  /** A folder that all hosts see, and containers at /data. */
  readonly data: string;
  /** The beginnings of command lines. */
  readonly clients: Readonly<Record<"tsctl" | "laptop" | "docker" | "dockerd", string>>;
  /** Runs a script on a host, and returns its output. */
  sh(host: NodeLayout, script: string): string;
};

const moveAway = async ({ layout: { switchNetns, cgroup } }: TestCluster, hosts: NodeLayout[]): Promise<void> => {
  const link = (...args: string[]): string => run("ip", ["-n", switchNetns, "link", ...args]);
  const program = ["python3", join(import.meta.dirname, "delay-line.py"), "near", "far", `${ROUND_TRIP_MS / 2}`];
  const line = spawn("nsenter", [`--net=/run/netns/${switchNetns}`, ...program], { stdio: "inherit" });
  line.unref();
  joinCgroup(`${cgroup}/delay`, line.pid!);
  await eventually("the delay line has its links", 5_000, () => link("show", "far"));
  link("add", "br1", "up", "type", "bridge", "forward_delay", "0", "mcast_snooping", "0");
  link("set", "near", "master", "br0", "txqueuelen", "10000", "up");
  link("set", "far", "master", "br1", "txqueuelen", "10000", "up");
  for (const { port } of hosts) link("set", port, "master", "br1");
};

export const createSite = async (cluster: TestCluster): Promise<Site> => {
  const { nodes, dir } = cluster.layout;
  const hosts = Object.fromEntries(ROLES.map((role, i) => [role, nodes[i]!])) as Pick<Site, (typeof ROLES)[number]>;
  const { manager, farWorker, laptop, dockerd, secondDockerd } = hosts;
  const members = nodes.slice(0, nodes.indexOf(laptop));
  await formCluster({ ...cluster, layout: { ...cluster.layout, nodes: members } }, 1, [], { hasDefaults: true });
  await moveAway(cluster, [farWorker, laptop]);

  const data = join(dir, "data");
  mkdirSync(data);
  const { archive } = (await ensureImages()).images.find(({ name }) => name === IMAGE)!;
  for (const node of members) tsctl(node, "image", "load", "--quiet", "--input", archive);
  for (const { name } of [dockerd, secondDockerd]) {
    // Such a host gets a /var/lib of its own.
    mkdirSync(join(cluster.node(name).dir, "shared"));
    cluster.onHost(name, "mount", "--bind", data, join(cluster.node(name).dir, "shared"));
    docker(await startDockerd(cluster, name), "load", "--input", archive);
  }
  await initCluster(dockerd);
  await joinCluster(secondDockerd, dockerd, "Worker");

  const [token] = /\S{40,}/.exec(tsctl(manager, "user", "create", "laptop", "--role", "admin"))!;
  // Node.js would read these certificates at every start.
  const program = `env -u NODE_EXTRA_CA_CERTS ${join(ROOT, "bin/tsctl")}`;
  const clients = {
    tsctl: `${program} --host unix:${manager.socket}`,
    laptop: `env TSWARM_TOKEN=${token} ${program} --host ${manager.ipv4}:2377`,
    docker: dockerCommand(engineSocket(manager)).join(" "),
    dockerd: dockerCommand(engineSocket(dockerd)).join(" "),
  };
  const sh: Site["sh"] = ({ name }, script) => cluster.onHost(name, "bash", "-eo", "pipefail", "-c", script).trim();
  return { ...hosts, cluster, data, clients, sh };
};
