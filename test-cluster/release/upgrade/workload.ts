// What runs in the cluster of the upgrade test. It uses only commands that the oldest build has, unless it says otherwise.
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { probeCapabilities } from "#net/kernel/capabilities.ts";
import { eventually } from "#test-cluster/e2e/fixture.ts";
import { ensureImages } from "#test-cluster/harness/images/images.ts";
import { type Build, descendsFrom, FORMAT_3 } from "#test-cluster/release/upgrade/builds.ts";
import { type Client, lines, type MixedCluster } from "#test-cluster/release/upgrade/mixed-cluster.ts";

export const MANAGERS = ["node1", "node2", "node3"];
export const WORKERS = ["node4", "node5"];
export const NODES = [...MANAGERS, ...WORKERS];

export const BUSYBOX = "localhost/busybox:1";
/** Answers requests for /hostname. */
export const WEB = `${BUSYBOX} httpd -f -p 80 -h /etc`;
export const INGRESS_PORT = 8080;
/** On node4. */
export const HOST_PORT = 8081;

/** The address of the container on the macvlan network, which is in the subnet of the nodes. */
export const lanAddress = ({ hosts }: MixedCluster): string => hosts.node("node1").ipv4.replace(/\d+$/, "130");

export const floatingAddress = ({ hosts }: MixedCluster): string => hosts.node("node1").ipv4.replace(/\d+$/, "50");

/** Asks for the service `web` by its name, with the resolver of glibc. Prints a numbered line for each request. */
export const ASK_BY_NAME = `i=0; while :; do i=$((i+1)); timeout 20 wget -q -O /dev/null http://web/hostname 2>&-; echo "$i $?"; sleep 0.5; done`;
const exitLater = (code: number): string => `until [ -e /tmp/end ]; do sleep 1; done; exit ${code}`;

export const formCluster = async (cluster: MixedCluster, build: Build): Promise<void> => {
  await Promise.all(NODES.map((node) => cluster.start(build, node)));
  // On a busy machine, an agent can take longer to restart than three default periods. Its tasks would be replaced.
  await cluster.init(build, "node1", "--dispatcher-heartbeat=60s");
  for (const node of NODES.slice(1))
    await cluster.join(build, node, MANAGERS.includes(node) ? "manager" : "worker", "node1");
  const { archive } = (await ensureImages()).images.find(({ name }) => name === BUSYBOX)!;
  await Promise.all(NODES.map((node) => cluster.client(build, node)("image load --input", archive)));
};

const addFormat2 = async (tsctl: Client, dir: string): Promise<void> => {
  const file = join(dir, "content");
  writeFileSync(file, "kept\n");
  await tsctl("secret create password", file);
  await tsctl("config create settings", file);
  const uses = "--secret password --config settings --mount type=volume,source=files,target=/files";
  await tsctl(
    `service create -d --stop-grace-period 1s --name store ${uses} ${BUSYBOX} sh -c`,
    "echo kept >> /files/file; exec sleep 9999",
  );
};

/** @param isFormat2 the build has volumes, secrets, configs and encryption */
export const fillCluster = async (cluster: MixedCluster, build: Build, isFormat2: boolean): Promise<void> => {
  const tsctl = cluster.client(build, "node1");
  const encrypted = isFormat2 && probeCapabilities().esp === "" ? " --opt encrypted" : "";
  const lan = lanAddress(cluster);
  await tsctl("node update --label-add rack=a node4");
  await tsctl(`network create --attachable --subnet 10.77.0.0/24${encrypted} backend`);
  await tsctl("network create --ipv6 --label tier=two dual");
  await tsctl("network create -d bridge local");
  const reserved = descendsFrom(build.name, FORMAT_3) ? ` --aux-address floating=${floatingAddress(cluster)}` : "";
  await tsctl(`network create -d macvlan --subnet ${lan.replace(/\d+$/, "0/24")} --opt parent=eth0${reserved} lan`);

  const create = "service create -d --stop-grace-period 1s --name";
  await tsctl(`${create} web --replicas 4 --network backend --network dual -p ${INGRESS_PORT}:80 ${WEB}`);
  const hostPort = `published=${HOST_PORT},target=80,mode=host`;
  await tsctl(`${create} direct --constraint node.labels.rack==a --network local -p ${hostPort} ${WEB}`);
  await tsctl(`${create} job --restart-condition on-failure --restart-delay 1s ${BUSYBOX} sh -c`, exitLater(0));
  if (isFormat2) await addFormat2(tsctl, cluster.hosts.layout.dir);
  const areRunning = async (): Promise<boolean> =>
    lines(await tsctl("service ls --format {{.Replicas}}")).every((replicas) => /^(\d+)\/\1$/.test(replicas));
  await eventually("all services run", 30_000, areRunning);

  const run = (name: string, node: string, ...rest: Parameters<Client>): Promise<string> =>
    tsctl(`run -d --name ${name} --node ${node} ${rest[0]}`, ...rest.slice(1));
  await run("ended", "node4", `${BUSYBOX} sh -c`, "sleep 1; echo bye; exit 3");
  await run("ends", "node4", `${BUSYBOX} sh -c`, exitLater(7));
  await run("stops", "node2", `--stop-signal SIGUSR1 ${BUSYBOX} sh -c`, `trap 'exit 9' USR1; ${exitLater(0)}`);
  await run("on-lan", "node5", `--network lan --ip ${lan} ${WEB}`);
  for (const node of NODES) await run(`client-${node}`, node, `--network backend ${BUSYBOX} sh -c`, ASK_BY_NAME);
  await tsctl("exec client-node4 sh -c", "echo kept > /tmp/file");
};
