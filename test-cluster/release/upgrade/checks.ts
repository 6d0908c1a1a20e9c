// Fills a cluster of an earlier build, and checks what has survived its upgrade to the working tree.
import { deepStrictEqual, equal, ok } from "node:assert/strict";
import { cpSync, rmSync } from "node:fs";
import { join } from "node:path";
import { CLUSTER_VERSION } from "#proto/versions.ts";
import { eventually } from "#test-cluster/e2e/fixture.ts";
import { liveContainers } from "#test-cluster/harness/namespaces/containers.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";
import {
  type Build,
  descendsFrom,
  FORMAT_2,
  FORMAT_3,
  RELEASE_0_4,
  WORKING_TREE,
} from "#test-cluster/release/upgrade/builds.ts";
import { type Client, lines, type MixedCluster } from "#test-cluster/release/upgrade/mixed-cluster.ts";
import { counted, failureOn, type Route, startTraffic } from "#test-cluster/release/upgrade/traffic.ts";
import {
  fillCluster,
  formCluster,
  HOST_PORT,
  INGRESS_PORT,
  lanAddress,
  NODES,
} from "#test-cluster/release/upgrade/workload.ts";
import { addFormat3 } from "#test-cluster/release/upgrade/workload-format-3.ts";

export type Reporter = {
  /** Runs a check, and counts it as passed unless it throws. */
  check(title: string, body: () => unknown): Promise<void>;
  note(text: string): void;
};

export type Run = Reporter & {
  readonly cluster: MixedCluster;
  readonly from: Build;
  readonly isFormat2: boolean;
  /** The earlier build's tsctl on node1, and the working tree's. */
  readonly old: Client;
  readonly tsctl: Client;
};

/** Leaves all nodes with the working tree. */
export type Way = (context: Run, routes: readonly Route[]) => Promise<void>;

const inspect = async (tsctl: Client, line: string) => JSON.parse(await tsctl(line))[0];

/** What users have stored, as the earlier build prints it. */
const storedObjects = async ({ old, cluster, from, isFormat2 }: Run): Promise<unknown[]> => {
  const objects: unknown[] = [];
  for (const kind of ["node", "network", "service", ...(isFormat2 ? ["secret", "config"] : [])]) {
    const ids = lines(await old(`${kind} ls -q`)).sort();
    for (const { id, spec, subnets, vni, vips, ports } of JSON.parse(await old(`${kind} inspect`, ...ids))) {
      ok(id !== undefined && spec !== undefined, `${kind} inspect prints no id or spec`);
      objects.push({ id, spec, subnets, vni, vips, ports });
    }
  }
  for (const node of NODES) objects.push(lines(await cluster.client(from, node)("image ls -q --no-trunc")).sort());
  return objects;
};

const routesOf = async ({ cluster, old }: Run): Promise<Route[]> => {
  const { hosts } = cluster;
  const { switchNetns } = hosts.layout;
  run("ip", ["-n", switchNetns, "addr", "add", hosts.node("node1").ipv4.replace(/\d+$/, "254/24"), "dev", "br0"]);
  const outside = `/run/netns/${switchNetns}`;
  const { vips } = await inspect(old, "service inspect web");
  const vip: string = vips.find(({ ipv4 }: { ipv4: string }) => ipv4.startsWith("10.77.")).ipv4;
  const routes: Route[] = [
    { name: "host port", netns: outside, address: hosts.node("node4").ipv4, port: HOST_PORT },
    { name: "macvlan", netns: outside, address: lanAddress(cluster), port: 80 },
  ];
  for (const node of NODES) {
    const { status } = await inspect(old, `inspect client-${node}`);
    routes.push(
      { name: `published port of ${node}`, netns: outside, address: hosts.node(node).ipv4, port: INGRESS_PORT },
      { name: `virtual IP from ${node}`, netns: `/proc/${status.pid}/ns/net`, address: vip, port: 80 },
    );
  }
  return [...routes, ...routes.map((route) => ({ ...route, name: `${route.name}, slowly`, isSlow: true }))];
};

/** Waits until all managers vote, and the leader can reach every node. */
export const untilHealthy = async (tsctl: Client): Promise<void> => {
  const status = async (): Promise<string[]> => lines(await tsctl("node ls --format {{.ManagerStatus}}")).sort();
  const hasQuorum = async (): Promise<boolean> => (await status()).join() === "Leader,Reachable,Reachable";
  await eventually("all managers are reachable", 30_000, hasQuorum);
  const reach = (node: string): Promise<string> =>
    eventually(`${node} is connected`, 30_000, () => tsctl(`exec client-${node} true`));
  await Promise.all(NODES.map(reach));
};

/** The exit codes of wget in the log of each client. Throws if a line is missing. */
export const requestsByName = async (tsctl: Client): Promise<string[][]> => {
  const ofNode = async (node: string): Promise<string[]> => {
    // The node may be reconnecting to a new leader.
    const text = await eventually(`the log on ${node} can be read`, 30_000, () => tsctl(`logs client-${node}`));
    const log = lines(text).map((line) => /(\d+) (\d+)$/.exec(line)!);
    const gap = log.findIndex(([, number], i) => Number(number) !== i + 1);
    ok(log.length > 0 && gap < 0, `the log on ${node} has ${log.length} lines, and lacks number ${gap + 1 || 1}`);
    return log.map((match) => match[2]!);
  };
  return Promise.all(NODES.map(ofNode));
};

export const requiredVersion = async (tsctl: Client): Promise<number> =>
  Number(await tsctl("cluster status --format {{.cluster.requiredVersion}}"));

const checkNames = async ({ tsctl, check }: Run): Promise<void> => {
  await check("logs have no gap", () => requestsByName(tsctl));
  await check("names resolve on every node", async () => {
    for (const node of NODES) await tsctl(`exec client-${node} timeout 20 wget -q -O - http://web/hostname`);
    await tsctl("exec client-node1 ping -c 1 -W 10 client-node5");
  });
};

const checkContainers = async ({ tsctl, check, isFormat2 }: Run): Promise<void> => {
  const endsWith = (name: string, code: number): Promise<void> =>
    eventually(`${name} has ended`, 15_000, async () => {
      const { status } = await inspect(tsctl, `inspect ${name}`);
      return status.state !== "running" && status;
    }).then(({ exitCode }) => equal(exitCode, code));

  await check("exec works, and files in containers are kept", async () =>
    equal(await tsctl("exec client-node4 cat /tmp/file"), "kept\n"),
  );
  await check("a container that ended before keeps its exit code and its log", async () => {
    await endsWith("ended", 3);
    ok((await tsctl("logs ended")).includes("bye"));
  });
  await check("a container that ends afterwards has its exit code", async () => {
    await tsctl("exec ends sh -c", "(sleep 1; touch /tmp/end) >&- 2>&- &");
    await endsWith("ends", 7);
  });
  await check("a container is stopped with its own signal, and can be started again", async () => {
    await tsctl("stop stops");
    await endsWith("stops", 9);
    await tsctl("start stops");
    await tsctl("exec stops true");
  });
  await check("a task that succeeds afterwards does not run again", async () => {
    await tsctl("exec job.1 sh -c", "(sleep 1; touch /tmp/end) >&- 2>&- &");
    const states = async (): Promise<string[]> => lines(await tsctl("service ps job --format {{.CurrentState}}"));
    await eventually("the job has ended", 15_000, async () => (await states()).some((s) => !s.startsWith("Running")));
    deepStrictEqual(
      (await states()).map((state) => state.split(" ")[0]),
      ["Complete"],
    );
  });
  if (!isFormat2) return;
  await check("a new task finds its volume, secret and config", async () => {
    await tsctl("service update -q --force --update-monitor 1s store");
    equal(await tsctl("exec store.1 cat /files/file /run/secrets/password /settings"), "kept\n".repeat(4));
  });
};

/** Each of these replaces certificates of the earlier build. */
const checkCertificates = async ({ tsctl, check }: Run): Promise<void> => {
  const hasStatus = (status: string): Promise<unknown> =>
    eventually(`node4 is "${status}"`, 30_000, async () =>
      lines(await tsctl("node ls --format {{.Hostname}}:{{.ManagerStatus}}")).includes(`node4:${status}`),
    );
  await check("a worker can be promoted and demoted", async () => {
    await tsctl("node promote node4");
    await hasStatus("Reachable");
    await tsctl("node demote node4");
    await hasStatus("");
  });
  await check("the CA can be rotated", async () => {
    await tsctl("cluster ca --rotate --quiet");
    await untilHealthy(tsctl);
  });
};

/** Takes a backup. The returned function destroys the cluster, and restores it with the working tree. */
const prepareRestore = async ({ cluster, old, tsctl }: Run): Promise<() => Promise<void>> => {
  const { hosts } = cluster;
  const backup = join(hosts.layout.dir, "backup");
  const [identity, kept] = [join(hosts.node("node5").dir, "data/identity"), join(hosts.layout.dir, "identity")];
  await old("cluster backup", backup);
  cpSync(identity, kept, { recursive: true });
  const services = await old("service ls -q");
  return async () => {
    await cluster.stop("node5");
    for (const node of NODES.slice(0, -1)) await hosts.kill(node);
    for (const name of ["identity", "manager"])
      rmSync(join(hosts.node("node1").dir, "data", name), { recursive: true });
    await cluster.start(WORKING_TREE, "node1");
    await tsctl(`cluster restore --advertise-addr ${hosts.node("node1").ipv4}`, backup);
    equal(await tsctl("service ls -q"), services);
    // A node returns with the certificate that it had then. The manager must still open its log afterwards.
    cpSync(kept, identity, { recursive: true });
    await cluster.start(WORKING_TREE, "node5");
    await eventually("node5 is connected", 15_000, () => tsctl("exec client-node5 true"));
    await cluster.stop("node1");
    await cluster.start(WORKING_TREE, "node1");
    equal(await eventually("the manager answers", 15_000, () => tsctl("service ls -q")), services);
  };
};

export const testUpgrade = async (cluster: MixedCluster, from: Build, way: Way, reporter: Reporter): Promise<void> => {
  const { check, note } = reporter;
  const isFormat2 = descendsFrom(from.name, FORMAT_2);
  const [old, tsctl] = [cluster.client(from, "node1"), cluster.client(WORKING_TREE, "node1")];
  const context: Run = { ...reporter, cluster, from, isFormat2, old, tsctl };
  note(`starting ${NODES.length} nodes with ${from.name}`);
  await formCluster(cluster, from);
  await fillCluster(cluster, from, isFormat2);
  await untilHealthy(old);
  const routes = await routesOf(context);
  // As `cluster upgrade --tunnel` begins.
  if (descendsFrom(from.name, RELEASE_0_4)) await tsctl("cluster update --tunnel");
  const format3 = descendsFrom(from.name, FORMAT_3) ? await addFormat3(cluster, old) : undefined;
  routes.push(...(format3?.routes ?? []));
  const restore = await prepareRestore(context);
  const objects = await storedObjects(context);
  const processes = liveContainers(cluster.hosts);

  await way(context, routes);

  await check("the cluster records the end of the upgrade", () =>
    eventually("the version is raised", 15_000, async () => (await requiredVersion(tsctl)) === CLUSTER_VERSION),
  );
  await check(`all ${routes.length} routes work`, async () => {
    const works = (route: Route): Promise<unknown> =>
      eventually(route.name, 30_000, async () => {
        equal(await failureOn(route), undefined);
        return true;
      });
    await Promise.all(routes.map(works));
  });
  await check(`all ${processes.length} containers have the same processes`, () => {
    ok(processes.length > 0);
    deepStrictEqual(liveContainers(cluster.hosts), processes);
  });
  await check("all objects and images are unchanged", async () =>
    deepStrictEqual(await storedObjects(context), objects),
  );
  await check("net doctor finds no differences", () => eventually("net doctor", 20_000, () => tsctl("net doctor")));
  if (isFormat2)
    await check("the managers know the volume that a service had before", () =>
      eventually("it is listed", 15_000, async () => lines(await tsctl("volume ls -q")).includes("files")),
    );
  await checkNames(context);
  await checkContainers(context);
  await check("a service can be updated, and no request fails", async () => {
    const traffic = startTraffic(routes, () => "during the update");
    const update = async (): Promise<void> => {
      for (const service of format3 ? ["web", "shop"] : ["web"])
        await tsctl(`service update -q --force --update-parallelism 2 --update-monitor 1s ${service}`);
    };
    const results = await update().finally(traffic.stop).then(traffic.stop);
    equal(counted(results.flatMap(({ name, failed }) => failed.map((text) => `${name}: ${text}`))), "");
  });
  await format3?.checkAfterUpgrade(tsctl, check);
  await checkCertificates(context);
  await check(`the backup of ${from.name} can be restored`, restore);
};
