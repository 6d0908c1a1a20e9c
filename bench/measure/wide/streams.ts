// The rows for `exec`, `cp` and `port-forward`.
import { eventually } from "#test-cluster/e2e/fixture.ts";
import type { NodeLayout } from "#test-cluster/harness/namespaces/layout.ts";
import { startInNode } from "#test-cluster/harness/namespaces/namespace-hosts.ts";
import type { Command, Feature, Row } from "./row.ts";
import { IMAGE, type Site } from "./site.ts";

/** At least 0.7 of socat's rate. */
const FAR_GOAL = 1 / 0.7;
const SOCAT = "socat -b 131072";
const CERTIFICATE = "-x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=bench";

let lastPort = 20_000;

/** Starts a server, whose script gets a free port. */
const listen = async (site: Site, host: NodeLayout, script: (port: number) => string): Promise<number> => {
  const port = ++lastPort;
  startInNode(host, ["sh", "-c", script(port)], "servers.log");
  await eventually(`port ${port} is open`, 20_000, () => site.sh(host, `ss -Hltn sport = ${port}`) !== "");
  return port;
};

/** socat with TLS from the first host over the others. The last one sends the file. */
const socatOver = async (site: Site, file: string, bytes: number, hosts: NodeLayout[]): Promise<Row["peer"]> => {
  const [client, ...servers] = hosts;
  const pem = `${site.data}/socat.pem`;
  site.sh(client!, `test -e ${pem} || openssl req ${CERTIFICATE} -keyout ${pem} -out ${pem}`);
  let source = `OPEN:${file}`;
  for (const host of servers.toReversed()) {
    const server = (port: number): string => `OPENSSL-LISTEN:${port},fork,cert=${pem},verify=0`;
    source = `OPENSSL:${host.ipv4}:${await listen(site, host, (port) => `${SOCAT} -U ${server(port)} ${source}`)},verify=0`;
  }
  const script = `${SOCAT} -u ${source} - | wc -c`;
  return { name: `socat, ${servers.length} hops`, on: client!, script, prints: bytes };
};

/** Starts a container that has the folder of the data, and serves it by HTTP. */
const startContainer = (site: Site, client: string, name: string, flags: string): string => {
  site.sh(site.manager, `${client} run -d --name ${name} ${flags} ${IMAGE} httpd -f -p 80 -h /data`);
  return name;
};

const startOurs = (site: Site, node: NodeLayout, name: string): string =>
  startContainer(site, site.clients.tsctl, `${name}-${node.name}`, `--node ${node.name} -v ${site.data}:/data:ro`);

const startTheirs = (site: Site, name: string): string =>
  startContainer(site, site.clients.dockerd, name, `-v ${site.dockerd.dir}/shared:/data:ro`);

export const largeFile: Feature = async (site, scale) => {
  const { manager, worker, farWorker, laptop, clients, data } = site;
  const [name, bytes] = [`file${scale}`, scale * 50e6];
  site.sh(manager, `head -c ${bytes} /dev/urandom >${data}/${name}; sync -f ${data}`);
  const [own, remote, far] = [manager, worker, farWorker].map((node) => startOurs(site, node, name));
  const theirs = startTheirs(site, name);

  const commands = (on: NodeLayout, client: string, container = ""): Record<string, Command> => ({
    "exec, output": { on, script: `${client} exec ${container} cat /data/${name} | wc -c`, prints: bytes },
    "exec, input": { on, script: `${client} exec -i ${container} sh -c 'cat >/dev/null' <${data}/${name}` },
    "cp from": { on, script: `${client} cp ${container}:/data/${name} - | tar -xO | wc -c`, prints: bytes },
    "cp to": {
      on,
      script: `${client} cp -q ${data}/${name} ${container}:/copy`,
      cleanUp: () => site.sh(on, `${client} exec ${container} rm /copy`),
    },
  });
  const forward = async (on: NodeLayout, client: string, container = ""): Promise<Command> => {
    const port = await listen(site, on, (local) => `${client} port-forward ${container} ${local}:80`);
    return { on, script: `curl -s http://127.0.0.1:${port}/${name} | wc -c`, prints: bytes };
  };

  const rows: Row[] = [];
  for (const [what, command] of Object.entries(commands(manager, clients.dockerd, theirs))) {
    const peer = { ...command, name: "dockerd" };
    for (const client of ["tsctl", "docker"] as const)
      rows.push({ name: `${client} ${what}`, ours: commands(manager, clients[client], own)[what]!, peer, goal: 0.7 });
  }
  // A request passes the connected agent, the leader and the container's agent. With a token, it begins at the leader.
  const paths = [
    { name: "remote", hosts: [manager, manager, manager, worker], client: clients.tsctl, to: remote, goal: 2 },
    { name: "far node", hosts: [manager, manager, manager, farWorker], client: clients.tsctl, to: far, goal: FAR_GOAL },
    { name: "far client", hosts: [laptop, manager, manager], client: clients.laptop, to: own, goal: FAR_GOAL },
  ];
  for (const { name: path, hosts, client, to, goal } of paths) {
    const peer = await socatOver(site, `${data}/${name}`, bytes, hosts);
    const all = { ...commands(hosts[0]!, client, to), "port-forward": await forward(hosts[0]!, client, to) };
    for (const [what, ours] of Object.entries(all)) rows.push({ name: `tsctl ${what}, ${path}`, ours, peer, goal });
  }
  return rows;
};

const CREATE_FILES = `import os, random, sys
for i in range(int(sys.argv[2])):
    os.makedirs(f"{sys.argv[1]}/{i // 100}", exist_ok=True)
    open(f"{sys.argv[1]}/{i // 100}/{i}", "wb").write(random.randbytes(random.randrange(4000)))`;

/** Creates a folder with files of up to 4 kB. */
export const createSmallFiles = (site: Site, folder: string, count: number): void =>
  void site.cluster.onHost(site.manager.name, "python3", "-c", CREATE_FILES, folder, `${count}`);

export const smallFiles: Feature = async (site, scale) => {
  const { manager: on, worker, clients, data } = site;
  const [name, count] = [`files${scale}`, scale * 2_000];
  createSmallFiles(site, `${data}/${name}`, count);
  const remote = startOurs(site, worker, name);
  const copy = `${data}/copy`;
  const toFolder = (script: string): Command => ({
    on,
    script: `mkdir ${copy}; ${script}; find ${copy} -type f | wc -l`,
    prints: count,
    cleanUp: () => site.sh(on, `rm -r ${copy}`),
  });
  const peer = { ...toFolder(`tar -c -C ${data} ${name} | tar -x -C ${copy}`), name: "tar" };
  const toContainer = {
    on,
    script: `${clients.tsctl} cp ${data}/${name} ${remote}:/copy`,
    cleanUp: () => site.sh(on, `${clients.tsctl} exec ${remote} rm -r /copy`),
  };
  const fromContainer = toFolder(`${clients.tsctl} cp ${remote}:/data/${name} ${copy}`);
  return [
    { name: "tsctl cp from, small files, remote", ours: fromContainer, peer, goal: 3 },
    { name: "tsctl cp to, small files, remote", ours: toContainer, peer, goal: 3 },
  ];
};
