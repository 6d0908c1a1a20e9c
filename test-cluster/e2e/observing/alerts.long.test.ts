// Real faults reach a webhook, Debian's Alertmanager and ntfy with default timers: one message and one end each. One story.
import { readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { createServerCertificate } from "#base/node/x509.ts";
import { unpackPackage } from "#base/testing/debian-package.ts";
import { startReceivers } from "#test-cluster/e2e/alert-receivers.ts";
import { folderStorage, installFromCondaForge } from "#test-cluster/e2e/backup-storage.ts";
import { eventually, list, refused, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import { sleep } from "#test-cluster/harness/namespaces/system.ts";

const IMAGE = "localhost/busybox:1";
const DAY_MS = 86_400_000;

describe("alerts of a real cluster", function () {
  this.timeout(900_000);
  this.bail(true);
  let [cluster, receivers, storage, ntfy] = [];
  /** All that the webhook must have got so far. */
  const expected = [];

  const at = (line, ...more) => tsctl(cluster.node("node1"), ...line.split(" "), ...more);
  const file = (name, content) => {
    const path = join(cluster.layout.dir, name);
    writeFileSync(path, typeof content === "string" ? content : JSON.stringify(content));
    return path;
  };
  const certificate = async (ageDays) => {
    const made = await createServerCertificate(["shop.test"], Date.now() - ageDays * DAY_MS, 90 * DAY_MS);
    return file("tls.pem", `${made.keyPem}\n${made.certificatePem}`);
  };
  const inAgentMounts = (script) =>
    cluster.onHost("node4", "nsenter", "-t", `${cluster.agentPid("node4")}`, "-m", "sh", "-ec", script);
  const images = () => join(cluster.node("node4").dir, "data/images");

  const alertsAt = (path) =>
    receivers
      .bodies(path)
      .map(JSON.parse)
      .flatMap((body) => body.alerts ?? body);
  const shortly = ({ status, code, labels }) => `${status} ${code ?? labels.alertname}`;
  const arrive = async (status, ...codes) => {
    expected.push(...codes.map((code) => `${status} ${code}`));
    for (const path of ["/hook", "/alertmanager"]) {
      await eventually(`${path} has got ${status} ${codes}`, 60_000, () => alertsAt(path).length >= expected.length);
      expect(alertsAt(path).map(shortly), JSON.stringify(alertsAt(path).slice(-5))).to.have.members(expected);
    }
  };
  const beats = () => receivers.bodies("/alive").length;

  /** Waits for two rounds of the new leader, which are time enough to repeat or end an alert wrongly. */
  const elect = async () => {
    await eventually("the queues are empty", 30_000, () =>
      list(cluster, "node1", "alert", "ls").every(({ Queued }) => Queued === 0),
    );
    const leader = list(cluster, "node1", "node", "ls").find(({ ManagerStatus }) => ManagerStatus === "Leader");
    process.kill(cluster.managerPid(leader.Hostname), "SIGKILL");
    const before = beats();
    await eventually("the new leader sends heartbeats", 60_000, () => beats() >= before + 2);
    await arrive("firing");
  };

  before(async () => {
    // Debian's build reads its templates from /usr/share.
    const script = 'mount --bind "$0/usr/share" /usr/share; exec "$0/usr/bin/prometheus-alertmanager" "$@"';
    const alertmanager = ["unshare", "--mount", "sh", "-ec", script, unpackPackage("prometheus-alertmanager")];
    const ntfyProgram = join(installFromCondaForge("ntfy"), "ntfy");
    cluster = await startCluster("tswalerts", 61, 4, 3);
    receivers = await startReceivers(cluster);
    const config = file("alertmanager.json", {
      route: { receiver: "all", group_by: ["..."], group_wait: "1s", group_interval: "5s" },
      receivers: [{ name: "all", webhook_configs: [{ url: `${receivers.url}/alertmanager` }] }],
    });
    const flags = [`--config.file=${config}`, `--storage.path=${config}.data`, "--cluster.listen-address="];
    const alertmanagerUrl = await receivers.start(9093, ...alertmanager, ...flags);
    ntfy = `${await receivers.start(2586, ntfyProgram, "serve", "--listen-http=:2586")}/hidden-topic`;

    inAgentMounts(`mount -t tmpfs -o size=64m disk ${images()}`);
    process.kill(cluster.agentPid("node4"));
    await eventually("the agent has ended", 10_000, () => cluster.agentPid("node4") === 0);
    await cluster.startAgent("node4", "--disk-warning=90");
    storage = folderStorage(cluster);
    at(`secret create restic ${storage.secretFile}`);
    at(`secret create tls ${await certificate(1)}`);
    at(
      `cluster update --backup-repository ${storage.url} --backup-secret restic --backup-schedule none --backup-images=false`,
    );
    at("node update --availability pause node4");
    const server = { image: IMAGE, command: "httpd -f -vv -h /etc", init: true };
    const stack = {
      services: {
        web: { ...server, deploy: { replicas: 3 }, "x-ports": [{ host: "shop.test", port: 80, certificate: "tls" }] },
        db: { ...server, volumes: ["data:/data"] },
      },
      secrets: { tls: { external: true } },
      volumes: { data: { "x-backup": { schedule: "@yearly" } } },
    };
    at(`stack deploy -c ${file("shop.json", stack)} shop`);
    at("backup now");

    at(`secret create topic ${file("topic", ntfy)}`);
    at("alert add phone --type ntfy --url-secret topic");
    at(`alert add hook --url ${receivers.url}/hook`);
    at(`alert add team --url ${receivers.url}/team --stack shop`);
    at(`alert add manager --type alertmanager --url ${alertmanagerUrl}`);
    at(`alert add alive --type heartbeat --url ${receivers.url}/alive`);
  });

  after(async () => {
    receivers?.[Symbol.dispose]();
    await cluster?.down();
  });

  it("are none while it is healthy, and its applications get no connection", async () => {
    const accepted = () => at("exec shop_db.1 grep ^Tcp: /proc/net/snmp");
    const before = accepted();
    await eventually("two rounds are over", 60_000, () => beats() >= 2);
    expect(accepted()).to.equal(before);
    await arrive("firing");
  });

  it("report a crashing service, a full disk, a failed backup and an expiring certificate", async () => {
    const codes = ["task_failing", "disk_filling", "backup_failed", "certificate_expiring"];
    at(`service create -d --name crash ${IMAGE} sh -c`, "exit 3");
    inAgentMounts(`fallocate -l 63M ${images()}/filler`);
    at(`secret rotate tls ${await certificate(85)}`);
    renameSync(storage.url, `${storage.url}.away`);
    writeFileSync(storage.url, "");
    refused(cluster, "node1", "backup", "now");
    await arrive("firing", ...codes);
    const crash = alertsAt("/hook").find(({ code }) => code === "task_failing");
    expect(crash).to.include({ title: "crash.1 fails", command: "tsctl service logs --tail 50 crash" });
    expect(alertsAt("/team").map(({ code }) => code)).to.have.members(["backup_failed", "certificate_expiring"]);
    await elect();
    at("service rm crash");
    inAgentMounts(`rm ${images()}/filler`);
    at(`secret rotate tls ${await certificate(0)}`);
    rmSync(storage.url);
    renameSync(`${storage.url}.away`, storage.url);
    at("backup now");
    await arrive("resolved", ...codes);
  });

  it("report blocked VXLAN and a lost node", async () => {
    const table = "table inet other { chain input { type filter hook input priority 0; udp dport 4789 drop; }; }";
    cluster.onHost("node2", "nft", table);
    await cluster.kill("node4");
    await arrive("firing", "path_lost", "node_down");
    expect(alertsAt("/hook").find(({ code }) => code === "path_lost").text).to.contain("udp dport 4789 drop");
    await elect();
    cluster.onHost("node2", "nft", "delete table inet other");
    await cluster.startAgent("node4");
    await arrive("resolved", "path_lost", "node_down");
  });

  it("report a lost quorum without heartbeats, and its end after a restart of the reporting manager", async () => {
    const pids = ["node2", "node3"].flatMap((node) => [cluster.agentPid(node), cluster.managerPid(node)]);
    for (const pid of pids) process.kill(pid, "SIGKILL");
    await arrive("firing", "managers_impaired");
    expect(alertsAt("/hook").at(-1).title).to.match(/^node\d reaches no quorum of the managers$/);
    const before = beats();
    await sleep(65_000);
    expect(beats()).to.equal(before);
    process.kill(cluster.managerPid("node1"), "SIGKILL");
    await Promise.all(["node2", "node3"].map((node) => cluster.startAgent(node)));
    await arrive("resolved", "managers_impaired");
  });

  it("report an automatic rollback and a failed job, but no rollback by hand", async () => {
    at("service update --env-add A=1 shop_db");
    at("service rollback shop_db");
    at("service update -d --update-failure-action rollback --update-order start-first --entrypoint /missing shop_web");
    at(`service create -d --name job --mode replicated-job --restart-condition none ${IMAGE} false`);
    await arrive("firing", "rolled_back", "task_failing");
    at("service rm job");
    await arrive("resolved", "task_failing");
  });

  it("end with the ids with which they began, reach ntfy, and show its URL nowhere", () => {
    const idsOf = (wanted) =>
      alertsAt("/hook").flatMap(({ id, status, kind }) => (status === wanted && kind !== "event" ? id : []));
    expect(idsOf("resolved")).to.have.members(idsOf("firing"));
    const polled = cluster.onHost("node1", "curl", "-fs", "--noproxy", "*", `${ntfy}/json?poll=1`);
    const crash = polled
      .trim()
      .split("\n")
      .map(JSON.parse)
      .find(({ title }) => title.endsWith("] crash.1 fails"));
    expect(crash.priority).to.equal(4);
    expect(crash.message).to.match(/^non-zero exit \(3\).*\n\$ tsctl service logs/);
    const logs = cluster.layout.nodes.map(({ dir }) => readFileSync(join(dir, "agent.log"), "utf8"));
    expect([...logs, at("alert ls")].join())
      .to.contain("alerts sent")
      .and.not.contain("hidden-topic");
  });
});
