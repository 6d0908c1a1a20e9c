// Whatever happens to tasks, agents and rulesets, a denied client gets no connection, and an allowed one loses none.
import { expect } from "chai";
import { startBusyConnection } from "#test-cluster/e2e/busy-connection.ts";
import { allOf, eventually, list, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import { startHttpClient } from "#test-cluster/e2e/http-client.ts";
import { startKnocking } from "#test-cluster/e2e/security/knocking-client.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { addressesOf, inNetworkOf, liveContainers } from "#test-cluster/harness/namespaces/containers.ts";
import { sleep } from "#test-cluster/harness/namespaces/system.ts";

const NODES = ["node1", "node2", "node3"];
const TOOLS = "localhost/tools:1";
const PUBLISHED = 8080;
/** All that tasks and virtual IPs can have. They are so few that updates reuse them. */
const ADDRESSES = Array.from({ length: 14 }, (_, i) => [
  `10.232.0.${i + 2}`,
  `fd00:232::${(i + 2).toString(16)}`,
]).flat();
const REUSED = "10.232.0.200";

describe("a network policy fails closed", function () {
  this.timeout(180_000);
  let cluster: TestCluster;
  let denied = [];
  const at = (words, ...more) => tsctl(cluster.node("node1"), ...words.split(" "), ...more);
  const containersOf = (service) => {
    const ids = list(cluster, "node1", "service", "ps", service).map(({ ID }) => ID);
    return liveContainers(cluster).filter(({ taskId }) => ids.some((id) => taskId.startsWith(id)));
  };
  const netnsOf = (service) => `/proc/${containersOf(service)[0].pid}/ns/net`;
  const isOnBack = (address) => ADDRESSES.includes(address);
  const vips = () =>
    JSON.parse(at("service inspect db"))[0]
      .vips.flatMap(({ ipv4, ipv6 }) => [ipv4, ipv6])
      .filter(isOnBack);
  const published = () => cluster.layout.nodes.map(({ ipv4 }) => [ipv4, PUBLISHED]);
  const targets = () => [...ADDRESSES.map((address) => [address, 80]), ...published()];
  const killAgent = async (node, signal = "SIGKILL") => {
    process.kill(cluster.agentPid(node), signal);
    await eventually(
      "the agent has ended",
      5_000,
      () => cluster.agentPid(node) === 0 && cluster.managerPid(node) === 0,
    );
  };
  const allConnected = async () => {
    await eventually("all nodes are ready", 15_000, () =>
      allOf(list(cluster, "node1", "node", "ls"), ({ Status }) => Status === "Ready"),
    );
    for (const { taskId } of containersOf("db"))
      await eventually("the agent answers", 15_000, () => at(`exec ${taskId} true`) === "");
  };
  /** The first thing that a new container does. */
  const firstRequest = (flags, address) =>
    at(
      `run --rm --node node2 --network back ${flags} ${TOOLS} sh -c`,
      `curl -so /dev/null -m 5 ${address} && echo yes || echo no`,
    ).trim();

  /** A test during which the denied clients keep trying. */
  const guarded = (title, act) =>
    it(title, async () => {
      const before = await Promise.all(denied.map((client) => client.report()));
      await act();
      await sleep(500);
      for (const [i, client] of denied.entries()) {
        const { attempts, reached } = await client.report();
        expect(reached, `client ${i}`).to.eql(before[i].reached);
        expect(attempts).to.be.above(before[i].attempts);
      }
    });

  /** The same, while the allowed client sends requests over both families. */
  const lossless = (title, act) =>
    guarded(title, async () => {
      const clients = await Promise.all(vips().map((vip) => startHttpClient(netnsOf("api"), vip, 80, 50)));
      let results = [];
      try {
        await act();
        await sleep(500);
      } finally {
        results = await Promise.all(clients.map((client) => client.stop()));
      }
      expect(results.map(({ failed }) => failed)).to.eql([[], []]);
    });

  before(async () => {
    cluster = await startCluster("tswclosed", 232, 3, 1);
    // A node whose agent is gone for a while keeps its tasks.
    at("cluster update --dispatcher-heartbeat 30s");
    at(
      "network create --driver overlay --attachable --ipv6 --subnet 10.232.0.0/24 --ip-range 10.232.0.0/28 --subnet fd00:232::/64 --ip-range fd00:232::/124 back",
    );
    const idle = `--network back --endpoint-mode dnsrr --constraint node.hostname==node2 ${TOOLS} sleep infinity`;
    at(`service create --name api --label role=api ${idle}`);
    at(`service create --name stranger --cap-add NET_ADMIN ${idle}`);
    denied = [
      startKnocking(netnsOf("stranger"), targets()),
      startKnocking(`/run/netns/${cluster.node("node3").netns}`, published()),
    ];
  });

  after(async () => {
    for (const client of denied) client.stop();
    await cluster?.down();
  });

  guarded("while the first service with a policy starts", async () => {
    const policy = "--allow-from label:role=api,port=80 --allow-from label:role=api,port=80/udp";
    const update = "--update-order start-first --update-parallelism 0";
    at(
      `service create --name db --mode global --network back -p ${PUBLISHED}:80 --cap-add NET_ADMIN ${policy} ${update} localhost/web:1`,
    );
    const addresses = [...vips(), ...containersOf("db").flatMap(addressesOf).filter(isOnBack)];
    expect(addresses).to.have.length(8);
    // The same attempts succeed for an allowed client. It avoids unused addresses: its kernel would still be about to give up
    // on them when the next tasks get them.
    const control = startKnocking(netnsOf("api"), [...addresses.map((address) => [address, 80]), ...published()]);
    const expected = [
      ...addresses.flatMap((host) => [`tcp ${host}`, `udp ${host}`]),
      ...published().map(([host]) => `tcp ${host}`),
    ];
    await eventually("api reaches db", 5_000, async () =>
      expect((await control.report()).reached).to.have.members(expected),
    ).finally(control.stop);
  });

  lossless("while updates replace the servers, until they reuse addresses", () => {
    const used = [];
    for (let round = 0; round < 5 && new Set(used).size === used.length; round++) {
      if (round > 0) at("service update --force db");
      const running = list(cluster, "node1", "service", "ps", "--filter", "desired-state=running", "db");
      const fresh = liveContainers(cluster).filter(({ taskId }) => running.some(({ ID }) => taskId.startsWith(ID)));
      used.push(...fresh.flatMap(addressesOf).filter(isOnBack));
    }
    expect(new Set(used).size).to.be.below(used.length);
  });

  lossless("for the first packet of new clients", async () => {
    await eventually("the old tasks have ended", 10_000, () => containersOf("db").length === 3);
    const [vip] = vips();
    expect(firstRequest("--label role=api", vip)).to.equal("yes");
    expect(firstRequest("--label role=other", vip)).to.equal("no");
    expect(firstRequest("--label role=api --allow-to stranger", vip)).to.equal("no");
  });

  lossless(
    "when a stranger gets the address of an allowed client, and the server's node does not learn it",
    async () => {
      const server = addressesOf(containersOf("db").find(({ node }) => node === "node3")).find(isOnBack);
      at(`run -d --name friend --node node2 --network back --ip ${REUSED} --label role=api ${TOOLS} sleep infinity`);
      at(`exec friend curl -s -m 5 ${server}`);
      await killAgent("node3");
      try {
        at("rm -f friend");
        const request = (role) =>
          eventually("the address is free", 15_000, () => firstRequest(`--ip ${REUSED} --label role=${role}`, server));
        expect(await request("other")).to.equal("no");
        expect(await request("api")).to.equal("yes");
      } finally {
        await cluster.startAgent("node3");
        await allConnected();
      }
    },
  );

  lossless("while all agents are gone, and while they start without a manager", async () => {
    const before = liveContainers(cluster);
    const open = await startBusyConnection(netnsOf("api"), vips()[0], 80);
    for (const node of NODES) await killAgent(node, node === "node2" ? "SIGTERM" : "SIGKILL");
    for (const node of NODES.toReversed()) {
      await sleep(1_000);
      await cluster.startAgent(node);
    }
    await allConnected();
    const answers = open.answers();
    await eventually("the old connection goes on", 5_000, () => open.answers() > answers).finally(open.stop);
    expect(liveContainers(cluster)).to.eql(before);
  });

  lossless("when rulesets are flushed, also where no agent repairs them", async () => {
    await killAgent("node3");
    for (const node of NODES) cluster.onHost(node, "nft", "flush", "ruleset");
    await sleep(1_000);
    await cluster.startAgent("node3");
    await allConnected();
  });

  lossless("when both ends use NET_ADMIN to remove all rules and filters that they see", async () => {
    const script = "nft flush ruleset; for link in eth0 eth1 eth2; do tc qdisc del dev $link clsact || true; done 2>&1";
    for (const container of ["stranger", "db"].flatMap(containersOf)) inNetworkOf(container, "sh", "-ec", script);
    await sleep(1_000);
  });

  lossless("when a client with NET_ADMIN sends from the address of an allowed one", () => {
    const [stolen] = addressesOf(containersOf("api")[0]).filter(isOnBack);
    const servers = containersOf("db");
    const count = `table inet seen { chain input { type filter hook input priority 0; ip saddr ${stolen} udp sport 999 counter; }; }`;
    for (const server of servers) inNetworkOf(server, "nft", count);
    const send = (client) => {
      for (const server of servers)
        at(
          `exec ${client}.1 sh -c`,
          `echo x | socat -u - UDP4-SENDTO:${addressesOf(server).find(isOnBack)}:80,ip-transparent,bind=${stolen}:999`,
        );
      return servers.map((server) =>
        Number(/packets (\d+)/.exec(inNetworkOf(server, "nft", "list table inet seen"))[1]),
      );
    };
    expect(send("stranger")).to.eql([0, 0, 0]);
    expect(send("api")).to.eql([1, 1, 1]);
  });

  lossless("when the policy of a running container changes", async () => {
    at(`run -d --name alone --network back --label role=api ${TOOLS} sleep infinity`);
    const request = () => at("exec alone sh -c", `curl -so /dev/null -m 2 ${vips()[0]} && echo yes || echo no`).trim();
    for (const [flags, expected] of [
      ["--allow-to-add api", "no"],
      ["--allow-to-add db,port=80", "yes"],
      ["--allow-to-rm db", "no"],
      ["--policy-rm all --allow-opening", "yes"],
    ]) {
      at(`update ${flags} alone`);
      await eventually(`${flags} is in force`, 2_000, () => request() === expected);
    }
    at("rm -f alone");
  });

  lossless("when changes end the connections that they forbid, and restart no task", async () => {
    at(`service create --name guest --network back --endpoint-mode dnsrr ${TOOLS} sleep infinity`);
    const before = liveContainers(cluster);
    const kept = await startBusyConnection(netnsOf("api"), vips()[0], 80);
    for (const [allow, forbid] of [
      ["service update --allow-from-add guest db", "service update --allow-from-rm guest db"],
      ["service update --allow-from-add guest db", "service rollback db"],
      ["service update --label-add role=api guest", "service update --label-rm role guest"],
      ["service update --label-add role=api guest", "service update --allow-to-add api guest"],
    ]) {
      at(allow);
      const connection = await startBusyConnection(netnsOf("guest"), vips()[0], 80);
      at(forbid);
      await eventually(`${forbid} ends the connection`, 2_000, () => !connection.isOpen()).finally(connection.stop);
    }
    const answers = kept.answers();
    await eventually("the allowed connection goes on", 5_000, () => kept.answers() > answers).finally(kept.stop);
    expect(liveContainers(cluster)).to.eql(before);
  });
});
