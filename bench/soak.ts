// Looks for leaks. Three managers serve steady requests through a virtual IP, a published port and a route. In each minute a service
// is updated, a job runs, and a stack with new names comes and goes. Every third minute has a backup and a restart of the agent of
// node3. The other nodes keep their processes, so a leak there adds up. Exits with 1 if the median of a figure in the last third
// of the run exceeds that in the second third by more than 5 %, if a request or the job has failed, or if an alert was sent.
// Usage, as root: node bench/soak.ts [MINUTES = 45]

import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { SharedFileSpec, TaskState } from "#proto/gen/types.ts";
import { REQUEST_LOG } from "#proto/model/requests.ts";
import { observed } from "#proto/model/task.ts";
import { startReceivers } from "#test-cluster/e2e/alert-receivers.ts";
import { folderStorage } from "#test-cluster/e2e/backup-storage.ts";
import { inventory } from "#test-cluster/faults/interruptions/inventory.ts";
import { ROOT, type TestCluster, tsctl } from "#test-cluster/harness/namespaces/cluster.ts";
import { run, sleep } from "#test-cluster/harness/namespaces/system.ts";
import { parseCount } from "./measure/arguments.ts";
import { type Control, restartAgent, withCluster } from "./measure/cluster.ts";
import { spread } from "./measure/figures.ts";
import { stateBytes } from "./measure/state-bytes.ts";

type Sample = Record<string, number>;

const TOLERANCE = 1.05;
const minutes = parseCount("minutes", process.argv[2] ?? "45", 3);

const SERVER = {
  image: "localhost/busybox:1",
  command: "httpd -f -h /etc",
  init: true,
  healthcheck: { test: "wget -qO /dev/null http://127.0.0.1/passwd", interval: "5s", start_interval: "500ms" },
};

/** Prints the status of five requests a second. */
const clientOf = (url: string): object => ({
  image: "localhost/tools:1",
  init: true,
  command: `curl -sk -m 10 --rate 5/s -H Host:soak.localhost -H Connection:close -o /dev/null -w '%{stderr}%{http_code}\\n' ${url}/passwd?[1-1000000]`,
});

const applicationOf = (release: number): object => ({
  services: {
    web: {
      ...SERVER,
      environment: { RELEASE: release },
      ports: ["8080:80"],
      "x-ports": ["soak.localhost:80/http"],
      deploy: { mode: "global", update_config: { order: "start-first", monitor: "1s" } },
    },
    db: { ...SERVER, volumes: ["data:/etc"], deploy: { placement: { constraints: ["node.hostname==node2"] } } },
    job: { image: SERVER.image, command: "true", deploy: { mode: "global-job", "x-schedule": "* * * * *" } },
  },
  volumes: { data: { "x-backup": { schedule: "*/10 * * * *", keep: { last: 2 } } } },
});

const visitorOf = (minute: number): object => ({
  services: {
    web: {
      ...SERVER,
      ports: [`${9000 + minute}:80`],
      "x-ports": [`visitor${minute}.localhost:80/https`],
      "x-policy": { allow_from: [{ from: "system:proxy" }] },
      deploy: { mode: "global", update_config: { monitor: "1s" } },
    },
  },
});

/** Each prints a line for each object in a network namespace. The elements of nftables' sets are separated by commas. */
const KERNEL_OBJECTS = {
  links: "ip -o link",
  "addresses and routes": "ip -o address; ip route show table all; ip rule",
  "permanent neighbours": "ip neighbour show nud permanent; bridge fdb | grep permanent",
  "lines of nftables": "nft --stateless list ruleset | tr , '\\n'",
};
const IN_ALL_NAMESPACES = `sh -c "$1"
for netns in $(findmnt -rn -t nsfs -o TARGET | grep "^$0/"); do nsenter --net="$netns" sh -c "$1"; done 2>/dev/null; true`;

const sampleOf = async (cluster: TestCluster): Promise<Sample> => {
  const sample: Sample = {};
  const add = (figure: string, count: number): void => {
    sample[figure] = (sample[figure] ?? 0) + count;
  };
  for (const { name, dir } of cluster.layout.nodes) {
    for (const [role, pid] of Object.entries({ agent: cluster.agentPid(name), manager: cluster.managerPid(name) })) {
      const [, kib] = /VmRSS:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, "utf8"))!;
      add(`MiB of the ${role} of ${name}`, Math.round(Number(kib) / 1024));
      add(`descriptors of ${role}s`, readdirSync(`/proc/${pid}/fd`).length);
    }
    for (const line of inventory(cluster, name)) {
      const [kind] = line.split(" ", 1);
      if (kind === "program" || line.includes(cluster.layout.name)) add(`${kind}s`, 1);
    }
    for (const [kind, script] of Object.entries(KERNEL_OBJECTS))
      add(kind, cluster.onHost(name, "sh", "-c", IN_ALL_NAMESPACES, dir, script).split("\n").length - 1);
  }
  add("bytes of the state", await stateBytes(cluster));
  return sample;
};

const judge = (samples: readonly Sample[]): void => {
  const thirds = [...Map.groupBy(samples, (_, i) => Math.floor((3 * i) / samples.length)).values()];
  console.log("medians of the three thirds:");
  for (const figure of Object.keys(samples[0]!)) {
    const medians = thirds.map((third) => spread(third.map((sample) => sample[figure]!)).median);
    const grows = medians[2]! > medians[1]! * TOLERANCE;
    console.log(`${figure.padEnd(32)} ${medians.join(" / ")}${grows ? "  GROWS" : ""}`);
    if (grows) process.exitCode = 1;
  }
};

/** Managers keep their last 10,000 to 20,000 commands and events. Otherwise these histories would grow for hours, like a leak. */
const fillHistories = (control: Control): Promise<unknown> =>
  Promise.all(
    Array.from({ length: 50 }, async (_, client) => {
      const name = `filler${client}`;
      for (let i = 0; i < 250; i++) {
        await control.createFile({
          spec: SharedFileSpec.fromPartial({ annotations: { name }, data: Buffer.alloc(1024) }),
        });
        await control.removeFile({ secret: false, ref: name });
      }
    }),
  );

const soak = async (cluster: TestCluster, control: Control): Promise<void> => {
  await fillHistories(control);
  const at = (line: string): string => tsctl(cluster.node("node1"), ...line.split(" "));
  const deploy = (name: string, stack: object): void => {
    const file = join(cluster.layout.dir, "stack.json");
    writeFileSync(file, JSON.stringify(stack));
    at(`stack deploy -c ${file} ${name}`);
  };
  const storage = folderStorage(cluster);
  at(`secret create restic ${storage.secretFile}`);
  at(`cluster update --backup-repository ${storage.url} --backup-secret restic`);
  deploy("app", applicationOf(0));
  const node = `http://${cluster.node("node2").ipv4}`;
  // The agent's log of requests is bounded too, and the steady clients would need an hour to fill it.
  const requests = `${node}/passwd?[1-${REQUEST_LOG.kept}]`;
  cluster.onHost(
    "node1",
    "sh",
    "-c",
    `curl -fs --noproxy '*' --rate 500/s -H Host:soak.localhost '${requests}' >/dev/null`,
  );
  const clients = { vip: clientOf("http://web"), port: clientOf(`${node}:8080`), route: clientOf(node) };
  deploy("clients", { services: clients, networks: { default: { name: "app_default", external: true } } });

  using receivers = await startReceivers(cluster);
  at(`alert add ops --url ${receivers.url}/alerts`);
  at(`alert add alive --type heartbeat --url ${receivers.url}/alive`);

  const samples: Sample[] = [];
  const jobs = new Map<string, TaskState>();
  for (let minute = 1; minute <= minutes; minute++) {
    const end = sleep(60_000);
    if (minute % 3 === 0) await restartAgent(cluster, "node3", minute % 2 === 0 ? "SIGTERM" : "SIGKILL");
    deploy(`visitor${minute}`, visitorOf(minute));
    at(`stack rm visitor${minute}`);
    deploy("app", applicationOf(minute));
    if (minute % 3 === 0) at("backup now");
    samples.push(await sampleOf(cluster));
    console.log(`minute ${minute}: ${JSON.stringify(samples.at(-1))}`);
    await end;
    const { tasks } = await control.listTasks({ filters: [{ key: "service", values: ["app_job"] }] });
    for (const task of tasks) jobs.set(task.id, observed(task));
  }
  judge(samples);
  const [alerts, heartbeats] = [receivers.bodies("/alerts"), receivers.bodies("/alive")];
  console.log([`${heartbeats.length} heartbeats, ${alerts.length} alerts`, ...alerts].join("\n"));
  if (alerts.length > 0 || heartbeats.length < minutes - 1) process.exitCode = 1;
  console.log(at("backup ls"));
  const count = (...states: TaskState[]): number => [...jobs.values()].filter((state) => states.includes(state)).length;
  const [completed, failed] = [count(TaskState.TASK_COMPLETE), count(TaskState.TASK_FAILED, TaskState.TASK_REJECTED)];
  console.log(`tasks of the job: ${completed} completed, ${failed} failed`);
  if (completed === 0 || failed > 0) process.exitCode = 1;
  for (const client of Object.keys(clients)) {
    const logs = `"$0" --host unix:"$1" service logs --raw clients_${client} 2>&1 | sort | uniq -c`;
    const statuses = run("sh", ["-c", logs, join(ROOT, "bin/tsctl"), cluster.node("node1").socket]);
    console.log(`statuses by ${client}:\n${statuses}`);
    if (!/^\d+ 200$/.test(statuses.trim())) process.exitCode = 1;
  }
};

await withCluster(3, soak, { name: "tswleaks", number: 27 });
