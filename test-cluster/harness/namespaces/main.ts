// The demo cluster: `make up`, `make down`, and the commands that simulate faults in between.

import { spawnSync } from "node:child_process";
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { shellWord } from "#base/text/shell-word.ts";
import { usualArchives } from "#test-cluster/harness/images/images.ts";
import {
  createCluster,
  findCluster,
  freeClusterNumber,
  ROOT,
  scaleTimeout,
  type TestCluster,
  tsctl,
} from "#test-cluster/harness/namespaces/cluster.ts";
import { startDashboard } from "#test-cluster/harness/namespaces/dashboard.ts";
import { datastoreFromEnvironment } from "#test-cluster/harness/namespaces/datastore.ts";
import { type ClusterEtcd, findEtcd } from "#test-cluster/harness/namespaces/etcd.ts";
import { formCluster } from "#test-cluster/harness/namespaces/form.ts";
import type { NodeLayout } from "#test-cluster/harness/namespaces/layout.ts";
import { type LoopbackPorts, serveOnLoopback } from "#test-cluster/harness/namespaces/loopback.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";
import { formOptionsOf, placeHosts } from "#test-cluster/release/hosts/homes.ts";

const DEFAULT_NAME = "tswarm";
const { positionals, values } = parseArgs({
  allowPositionals: true,
  options: {
    name: { type: "string", default: DEFAULT_NAME },
    nodes: { type: "string", default: "3" },
    managers: { type: "string", default: "3" },
    homes: { type: "string", default: "0" },
  },
});

const NAME = values.name;
const IS_DEFAULT = NAME === DEFAULT_NAME;
/** A name is part of the paths of sockets, which must be short. */
const VALID_NAME = /^[a-z][a-z0-9]{0,11}$/;
const DEFAULT_NUMBER = 50;
/** bin/tsctl finds the context of the default cluster there. Any other cluster gets a tsctl of its own. */
const FOLDER = IS_DEFAULT ? "build/cluster" : `build/cluster-${NAME}`;
const TSCTL = IS_DEFAULT ? "./bin/tsctl" : `./${FOLDER}/tsctl`;

const make = (target: string): string => (IS_DEFAULT ? `make ${target}` : `make ${target} NAME=${NAME}`);

const print = (text: string): void => void process.stdout.write(`${text}\n`);

const describeEtcd = ({ members, flags, ctlCommand }: ClusterEtcd): string => `
The managers keep the state in an etcd of ${members.length} members (see docs/reference/etcd.md). \`cluster init\` got these flags,
whose addresses exist only on the nodes:

  ${flags.join(" \\\n  ")}

To run etcdctl, as root:

  ${ctlCommand.join(" ")} endpoint status -w table`;

const writeContext = ({ socket }: NodeLayout): void => {
  const host = `unix:${socket}`;
  mkdirSync(join(ROOT, FOLDER), { recursive: true });
  if (IS_DEFAULT) writeFileSync(join(ROOT, FOLDER, "context.json"), `${JSON.stringify({ host })}\n`);
  else {
    const script = `#!/bin/sh\nexec ${shellWord(join(ROOT, "bin/tsctl"))} --host ${host} "$@"\n`;
    writeFileSync(join(ROOT, TSCTL), script, { mode: 0o755 });
  }
};

const exampleUrl = ({ http }: LoopbackPorts): string => `http://plain.demo.localhost:${http}/`;

/** The proxies start with the first route, and the health checks find them a moment later. */
const waitForAnswer = (url: string): void => {
  const retries = ["--retry", String(scaleTimeout(60_000) / 1_000), "--retry-delay", "1", "--retry-all-errors"];
  run("curl", ["--disable", "-fsS", "--noproxy", "*", "--max-time", "5", ...retries, url]);
};

const up = async (nodes: number, managers: number, homes: number): Promise<void> => {
  if (!(Number.isInteger(nodes) && nodes >= 1 && nodes <= 50))
    throw new Error(`invalid NODES=${nodes}: must be 1 to 50`);
  if (!(Number.isInteger(managers) && managers >= 1 && managers <= nodes))
    throw new Error(`invalid MANAGERS=${managers}: must be 1 to NODES (${nodes})`);
  const datastore = datastoreFromEnvironment();
  if (!(Number.isInteger(homes) && homes >= 0 && homes <= nodes - managers) || (homes > 0 && datastore === "etcd"))
    throw new Error(
      `invalid HOMES=${homes}: must be at most the number of workers (${nodes - managers}), and 0 with etcd`,
    );
  print("building the images");
  const images = await usualArchives();
  print(`starting ${nodes} nodes, ${managers} of them managers`);
  const number = IS_DEFAULT ? DEFAULT_NUMBER : freeClusterNumber(DEFAULT_NUMBER + 1);
  const cluster = await createCluster({ name: NAME, number, nodes, images });
  let dashboard = "";
  let ports: LoopbackPorts;
  try {
    let onSwitch = cluster.layout.nodes;
    if (homes === 0) await formCluster(cluster, managers, [], { datastore, hasDefaults: true });
    else {
      const servers = nodes - homes;
      const locations = cluster.layout.nodes.map((_, i) =>
        i < servers ? "server" : { site: `home${i - servers + 1}` },
      );
      const hosts = await placeHosts(cluster, locations);
      await formCluster(cluster, managers, [], { ...formOptionsOf(hosts), hasDefaults: true });
      onSwitch = hosts.slice(0, servers);
    }
    ports = await serveOnLoopback(cluster, onSwitch);
    const [first] = cluster.layout.nodes;
    writeContext(first!);
    print("deploying deploy/stacks/demo.yaml");
    tsctl(first!, "stack", "deploy", "-c", join(ROOT, "deploy/stacks/demo.yaml"), "demo");
    for (const list of [
      ["node", "ls"],
      ["service", "ls"],
      ["stack", "ps", "demo"],
      ["route", "ls"],
      ...(homes > 0 ? [["net", "tunnels"]] : []),
    ])
      print(`\n$ tsctl ${list.join(" ")}\n${tsctl(first!, ...list).trimEnd()}`);
    dashboard = (await startDashboard(cluster, first!.name)).url;
    waitForAnswer(exampleUrl(ports));
  } catch (error) {
    print(
      `make up failed. The cluster is kept for inspection in ${cluster.layout.dir}, remove it with \`${make("down")}\``,
    );
    throw error;
  }
  const etcd = findEtcd(cluster);
  if (etcd) print(describeEtcd(etcd));
  print(`
The cluster is up. Look at it in a browser on this machine:

  the example     ${exampleUrl(ports)}
  the dashboard   ${dashboard}

${TSCTL} connects to it (see \`${TSCTL} context show\`). Try:

  ${TSCTL} network create --driver overlay --subnet 10.77.0.0/24 backend
  ${TSCTL} service create --name web --network backend --replicas 6 localhost/web:1
  ${TSCTL} service create --name client --network backend --replicas 3 localhost/tools:1 sleep infinity
  ${TSCTL} service ps web
  ${TSCTL} exec client.1 curl -s http://web/
  ${TSCTL} service logs -f web

The example is also served over HTTPS, with a certificate of the cluster's local CA:

  ${TSCTL} route ca | curl -sS --cacert /dev/stdin https://demo.localhost:${ports.https}/

With a token, tsctl needs no root:

  token=$(sudo ${TSCTL} user create sam --role viewer)
  TSWARM_TOKEN=$token ${TSCTL} service ls

Any other tsctl on this machine also needs TSWARM_HOST=127.0.0.1:${ports.managers}. The nodes' own addresses exist only inside
the cluster: to use them, run \`${make("node-run")} NODE=1 CMD='...'\`.

Docker's clients work too (see docs/reference/docker.md):

  export DOCKER_HOST=unix://${join(cluster.layout.nodes[0]!.dir, "run/docker.sock")}
  docker service ls

To see what happens when a node fails, run one of these, then \`${TSCTL} node ls\` and \`${TSCTL} service ps web\`:

  ${make("node-kill")} NODE=${nodes}       # simulate a power failure; \`${make("node-start")} NODE=${nodes}\` starts the node again
  ${make("node-cut")} NODE=${nodes}        # disconnect the node; \`${make("node-heal")} NODE=${nodes}\` connects it again

Remove the cluster with \`${make("down")}\`.`);
};

const FAULTS: Readonly<Record<string, (cluster: TestCluster, node: string) => Promise<string> | string>> = {
  "node-kill": async (cluster, node) => {
    await cluster.kill(node);
    // Its namespace would go on answering pings.
    cluster.setLink(node, false);
    return `${node} was killed. The cluster notices within 15 s. To start it again: ${make("node-start")} NODE=${node.slice(4)}`;
  },
  "node-start": async (cluster, node) => {
    if (cluster.agentPid(node) !== 0) return `${node} is already running`;
    cluster.setLink(node, true);
    await cluster.startAgent(node);
    return `${node} has started`;
  },
  "node-cut": (cluster, node) => {
    cluster.setLink(node, false);
    return `${node} was disconnected. The cluster usually notices within 5 s. To connect it again: ${make("node-heal")} NODE=${node.slice(4)}`;
  },
  "node-heal": (cluster, node) => {
    cluster.setLink(node, true);
    return `${node} is connected again`;
  },
};

/** Returns the cluster and the name of one of its nodes. `nodeArgument` is "2" or "node2". */
const find = (nodeArgument = ""): { readonly cluster: TestCluster; readonly node: string } => {
  const cluster = findCluster(NAME);
  if (cluster === undefined) throw new Error(`there is no cluster: run \`${make("up")}\` first`);
  const node = `node${nodeArgument.replace(/^node/, "")}`;
  const { nodes } = cluster.layout;
  if (!nodes.some(({ name }) => name === node))
    throw new Error(`invalid NODE=${nodeArgument}: must be 1 to ${nodes.length}`);
  return { cluster, node };
};

const fault = async (what: string, nodeArgument?: string): Promise<void> => {
  const { cluster, node } = find(nodeArgument);
  const { nodes } = cluster.layout;
  print(await FAULTS[what]!(cluster, node));
  const [first] = nodes;
  if (node === first!.name && /kill|cut/.test(what))
    print(
      `tsctl connects to this node by default. To use another one: ./bin/tsctl --host unix:${nodes.at(-1)!.socket} node ls`,
    );
};

/** Runs a shell command on the node's host, and passes on its output and exit code. */
const runOnNode = (nodeArgument?: string, script = ""): void => {
  const { cluster, node } = find(nodeArgument);
  const [program, ...args] = cluster.command(node, "sh", "-c", script);
  process.exitCode = spawnSync(program!, args, { stdio: "inherit" }).status ?? 1;
};

const down = async (): Promise<void> => {
  await findCluster(NAME)?.down();
  rmSync(join(ROOT, FOLDER), { recursive: true, force: true });
};

try {
  if (!VALID_NAME.test(NAME))
    throw new Error(`invalid NAME=${NAME}: must be 1 to 12 lowercase letters and digits, and begin with a letter`);
  if (positionals[0] === "up") await up(Number(values.nodes), Number(values.managers), Number(values.homes));
  else if (positionals[0] === "down") await down();
  else if (positionals[0] === "node-run") runOnNode(positionals[1], positionals[2]);
  else if (Object.hasOwn(FAULTS, positionals[0] ?? "")) await fault(positionals[0]!, positionals[1]);
  else throw new Error(`usage: main.ts up|down|node-run|${Object.keys(FAULTS).join("|")}`);
} catch (error) {
  const { stderr, message } = error as Error & { stderr?: string };
  process.stderr.write(`${stderr?.trim() || message}\n`);
  process.exit(1);
}
