// The upgrade from the previous release: one node after the other, under traffic.
import { deepStrictEqual, equal } from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { PREVIOUS_VERSION } from "#proto/versions.ts";
import { eventually } from "#test-cluster/e2e/fixture.ts";
import { sleep } from "#test-cluster/harness/namespaces/system.ts";
import { type Build, buildCommit, RELEASE_0_4, WORKING_TREE } from "#test-cluster/release/upgrade/builds.ts";
import {
  type Run,
  requestsByName,
  requiredVersion,
  untilHealthy,
  type Way,
} from "#test-cluster/release/upgrade/checks.ts";
import { type Client, lines } from "#test-cluster/release/upgrade/mixed-cluster.ts";
import { counted, type Route, startTraffic } from "#test-cluster/release/upgrade/traffic.ts";
import { BUSYBOX, MANAGERS, NODES, WORKERS } from "#test-cluster/release/upgrade/workload.ts";

/** Requests continue for this long after each switch. */
const DWELL_MS = 2_000;

type Switch = (node: string, build: Build) => Promise<void>;

const rolesOf = async (tsctl: Client): Promise<{ readonly leader: string; readonly followers: string[] }> => {
  const rows = lines(await tsctl("node ls --format {{.Hostname}}:{{.ManagerStatus}}"));
  const leader = MANAGERS.find((node) => rows.includes(`${node}:Leader`))!;
  return { leader, followers: MANAGERS.filter((node) => node !== leader) };
};

const switchNode = async ({ cluster, old, note }: Run, node: string, build: Build): Promise<void> => {
  const began = performance.now();
  await cluster.stop(node);
  await cluster.start(build, node);
  note(`${node} runs ${build.name}. Its agent was away for ${((performance.now() - began) / 1000).toFixed(1)} s`);
  await untilHealthy(old);
};

/** Deploys a stack with a volume on a worker and on a manager. Both exist only until the end of the upgrade. */
const deploy = async ({ cluster }: Run, tsctl: Client, stack: string): Promise<void> => {
  const serviceOn = (node: string): object => ({
    image: BUSYBOX,
    command: ["sh", "-c", "echo kept >> /files/file; exec sleep 9999"],
    stop_signal: "KILL",
    volumes: [`${node}:/files`],
    deploy: { placement: { constraints: [`node.hostname==${node}`] }, update_config: { monitor: "1s" } },
  });
  const file = join(cluster.hosts.layout.dir, "stack.json");
  const services = { a: serviceOn("node2"), b: serviceOn("node5") };
  writeFileSync(file, JSON.stringify({ services, volumes: { node2: {}, node5: {} } }));
  await tsctl(`stack deploy -q --timeout 60s ${stack} -c`, file);
};

const expectDeployed = async (tsctl: Client, stack: string): Promise<void> => {
  const volumes = lines(await tsctl("volume ls --format {{.Name}}:{{.Node}}"));
  const own = volumes.filter((volume) => volume.startsWith(`${stack}_`)).sort();
  deepStrictEqual(own, [`${stack}_node2:node2`, `${stack}_node5:node5`]);
  equal(await tsctl(`exec ${stack}_b.1 cat /files/file`), "kept\n");
  equal(lines(await tsctl(`stack history --format json ${stack}`)).length, 1);
  await tsctl(`stack rm --volumes ${stack}`);
};

/** A leader that stops hands over to a follower. So the builds of the followers decide which build leads next. */
const switchWithThreeLeaders = async (context: Run, previous: Build, switchTo: Switch): Promise<void> => {
  const { cluster, tsctl, check } = context;
  const versionOn = (node: string): Promise<string> => cluster.client(previous, node)("info --format {{.Version}}");
  const previousVersion = await versionOn("node1");
  const handOver = async (next: Build, ofFormerLeader: Build): Promise<void> => {
    const { leader, followers } = await rolesOf(tsctl);
    const isPrevious = async (node: string): Promise<boolean> => (await versionOn(node)) === previousVersion;
    for (const node of followers) if ((await isPrevious(node)) !== (next === previous)) await switchTo(node, next);
    await switchTo(leader, ofFormerLeader);
    await check(`${next.name} leads`, async () =>
      equal(await isPrevious((await rolesOf(tsctl)).leader), next === previous),
    );
  };

  for (const node of WORKERS) await switchTo(node, WORKING_TREE);
  await handOver(WORKING_TREE, previous);
  await check("the way back is open", async () => equal(await requiredVersion(tsctl), PREVIOUS_VERSION));
  await check("the previous tsctl deploys under the new leader", () =>
    deploy(context, cluster.client(previous, "node1"), "early"),
  );
  await handOver(previous, WORKING_TREE);
  await check("the new tsctl deploys under the previous leader", () => deploy(context, tsctl, "late"));
  await handOver(WORKING_TREE, WORKING_TREE);
  for (const stack of ["early", "late"])
    await check(`the stack ${stack} has its volumes and its release`, () => expectDeployed(tsctl, stack));
};

const underTraffic = async (
  context: Run,
  routes: readonly Route[],
  upgrade: (switchTo: Switch) => Promise<void>,
): Promise<void> => {
  const { old, tsctl, check } = context;
  const earlierRequests = await requestsByName(old);
  let phase = "before the first switch";
  const traffic = startTraffic(routes, () => phase);
  const titleOf = (name: string, answered: number): string =>
    routes.some((route) => route.name === name && route.isDenied)
      ? `no request gets through: ${name} (${answered} refused)`
      : `no request fails: ${name} (${answered} answered)`;
  try {
    await upgrade(async (node, build) => {
      phase = `while ${node} switched to ${build.name}`;
      await switchNode(context, node, build);
      phase = `after ${node} had switched to ${build.name}`;
      await sleep(DWELL_MS);
    });
  } finally {
    for (const { name, answered, failed } of await traffic.stop())
      await check(titleOf(name, answered), () => equal(counted(failed), ""));
  }
  const codes = (await requestsByName(tsctl)).map((all, i) => all.slice(earlierRequests[i]!.length));
  const failed = codes.flatMap((all, i) => all.filter((code) => code !== "0").map((code) => `${code} on ${NODES[i]}`));
  await check(`no request by name fails (${codes.flat().length})`, () => equal(counted(failed), ""));
};

/** A node that goes back too late is refused. It keeps its containers, and returns with the next upgrade. */
const checkWayBackIsClosed = async ({ cluster, tsctl, check }: Run, previous: Build): Promise<void> => {
  const node = "node5";
  await check(`afterwards a node of ${previous.name} is refused`, async () => {
    await eventually("the version is raised", 15_000, async () => (await requiredVersion(tsctl)) > PREVIOUS_VERSION);
    await cluster.stop(node);
    await cluster.start(previous, node);
    try {
      const log = join(cluster.hosts.node(node).dir, "agent.log");
      await eventually("the agent logs the reason", 15_000, () =>
        readFileSync(log, "utf8").includes("Upgrade tswarm on this node"),
      );
    } finally {
      await cluster.stop(node);
      await cluster.start(WORKING_TREE, node);
      await untilHealthy(tsctl);
    }
  });
};

const upgradeFrom = async (context: Run, routes: readonly Route[], previous: Build): Promise<void> => {
  await underTraffic(context, routes, (switchTo) => switchWithThreeLeaders(context, previous, switchTo));
  await checkWayBackIsClosed(context, previous);
};

export const nodeByNode: Way = (context, routes) => upgradeFrom(context, routes, context.from);

/** Nothing is deployed with the previous release, so the working tree finds a cluster without its records. */
export const throughPreviousRelease: Way = async (context, routes) => {
  const { old, check } = context;
  const previous = buildCommit(RELEASE_0_4);
  const required = await requiredVersion(old);
  const { leader, followers } = await rolesOf(old);
  for (const node of [...WORKERS, ...followers, leader]) await switchNode(context, node, previous);
  await check(`${previous.name} has stored nothing new`, async () => equal(await requiredVersion(old), required));
  await upgradeFrom(context, routes, previous);
};
