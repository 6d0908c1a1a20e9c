// Two stacks on the ingress network, and flows that are quiet for minutes.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { Socket } from "node:net";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { tcpSocketIn, udpSocketIn } from "#net/kernel/sockets.ts";
import { eventually, ROOT, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { inNetworkOf, liveContainers } from "#test-cluster/harness/namespaces/containers.ts";

const SERVE = "mkdir /w; echo ok >/w/index.html; busybox httpd -p 9000 -h /w; exec busybox httpd -f -p 8000 -h /w";

const service = (node, more) => ({
  image: "localhost/tools:1",
  command: ["sh", "-c", SERVE],
  stop_grace_period: "1s",
  deploy: { placement: { constraints: [`node.hostname==${node}`] }, update_config: { monitor: "1s" } },
  ...more,
});

const STACKS = {
  "preview-1": {
    web: service("node1", { "x-ports": ["preview.test:8000/http"] }),
    api: service("node2", { "x-ports": ["api.test:8000/http"], ports: ["8904:7000/udp"] }),
  },
  shop: {
    near: service("node1", { "x-ports": ["shop.test:8000/http"] }),
    far: service("node2", { ports: ["8080:8000"] }),
  },
};

describe("the shared ingress network", function () {
  this.timeout(300_000);
  let cluster: TestCluster;
  const cleanups = [];
  const at = (line) => tsctl(cluster.node("node1"), ...line.split(" "));
  const outputOf = (line) =>
    spawnSync(join(ROOT, "bin/tsctl"), ["--host", `unix:${cluster.node("node1").socket}`, ...line.split(" ")], {
      encoding: "utf8",
    });
  const taskOf = (name) => JSON.parse(at(`inspect ${name}.1`))[0];
  const addressOf = (name, index = -1) => taskOf(name).attachments.at(index).ipv4.split("/")[0];
  const containerOf = (name) => {
    const { id } = taskOf(name);
    return liveContainers(cluster).find(({ taskId }) => taskId === id);
  };
  const netnsOf = (name) => `/proc/${containerOf(name).pid}/ns/net`;
  const inside = (name, script) => inNetworkOf(containerOf(name), "sh", "-c", script).trim();
  const reaches = (from, target, host = "shop.test") =>
    inside(from, `curl -s -m 3 --noproxy '*' -H 'Host: ${host}' http://${target}/; true`) === "ok";
  const udpIn = (netns, port = 0) => {
    const socket = createSocket("udp4").bind({ fd: udpSocketIn(netns, "0.0.0.0", port) });
    cleanups.push(() => socket.close());
    return socket;
  };
  const next = (socket) => once(socket, "message", { signal: AbortSignal.timeout(20_000) });

  before(async () => {
    cluster = await startCluster("tswshared", 152, 2, 1);
    for (const [name, services] of Object.entries(STACKS)) {
      const file = join(cluster.layout.dir, `${name}.json`);
      writeFileSync(file, JSON.stringify({ services }));
      at(`stack deploy -c ${file} ${name}`);
    }
  });
  afterEach(() => {
    for (const cleanup of cleanups.splice(0)) cleanup();
  });
  after(() => cluster?.down());

  it("closes other stacks to a stack", async () => {
    const targets = ["shop_near", "shop_far"].flatMap((name) =>
      [8000, 9000].map((port) => `${addressOf(name)}:${port}`),
    );
    const reached = () => targets.filter((target) => reaches("preview-1_web", target));
    await eventually("its own stack reaches all", 20_000, () =>
      targets.every((target) => reaches("shop_near", target)),
    );
    assert.deepEqual(reached(), []);
    at("service update --force preview-1_web");
    assert.deepEqual(reached(), []);
    assert.match(outputOf(`net why --timeout 30s preview-1_web ${targets[0]}`).stdout, /reach only their own stack/);
  });

  it("keeps routes, published ports and the own stack open", () => {
    const nodes = cluster.layout.nodes.map(({ ipv4 }) => ipv4);
    for (const target of [...nodes, ...nodes.map((node) => `${node}:8080`), `${addressOf("preview-1_api")}:9000`])
      assert.ok(reaches("preview-1_web", target), target);
    for (const target of nodes) assert.ok(reaches("shop_far", target, "preview.test"), target);
  });

  it("passes no broadcast of a task, and no frame for another address of a neighbour", async () => {
    const received = next(udpIn(netnsOf("shop_near"), 7000));
    const [other, own] = [addressOf("shop_near", 0), addressOf("shop_near")];
    const send = (text, address) => `echo ${text} | socat -u - udp-datagram:${address}:7000,broadcast`;
    const attempts = ["255.255.255.255", "224.0.0.1", other, own].map((address) => send(address, address));
    inside("preview-1_web", `ip route add ${other} via ${own}; ${attempts.join(";")}; true`);
    inside("shop_far", send("root", own));
    assert.equal(String((await received)[0]), "root\n");
  });

  it("keeps UDP flows and the connections of a trusted proxy over three quiet minutes", async () => {
    const { ipv4: node1 } = cluster.node("node1");
    const { ipv4: node2, netns } = cluster.node("node2");
    at(`cluster update --trusted-proxy ${node2}`);
    const server = udpIn(netnsOf("preview-1_api"), 7000);
    const vip = inside("preview-1_web", "dig +short @127.0.0.11 api");
    const answered = [];
    for (const [path, address, port] of [
      [`/run/netns/${netns}`, node1, 8904],
      [netnsOf("preview-1_web"), vip, 7000],
    ]) {
      const client = udpIn(path);
      client.send("?", port, address);
      const [, from] = await next(server);
      answered.push(async () => {
        server.send("!", from.port, from.address);
        assert.partialDeepStrictEqual((await next(client))[1], { address, port });
      });
      await answered.at(-1)();
    }
    await sleep(5_000);
    const proxy = new Socket({ fd: tcpSocketIn(`/run/netns/${netns}`, node2) }).connect(80, node1).resume();
    cleanups.push(() => proxy.destroy());
    proxy.write("GET / HTTP/1.1\r\nHost: shop.test\r\n\r\n");
    await sleep(175_000);
    for (const answer of answered) await answer();
    assert.deepEqual([proxy.bytesRead > 0, proxy.readableEnded], [true, false]);
  });

  it("gives the doctor no reason to complain", () => {
    const { status, stdout } = outputOf("net doctor");
    assert.equal(status, 0, stdout);
  });

  it("applies the policy of a container to the packets that it forwards to a virtual IP", async () => {
    const vip = inside("shop_near", "dig +short @127.0.0.11 far");
    const gateway = `nsenter --net=${netnsOf("shop_near")}`;
    inside(
      "shop_near",
      "sysctl -w net.ipv4.ip_forward=1; nft 'table vpn { chain c { type nat hook postrouting priority 100; ip saddr 192.0.2.0/24 masquerade; }; }'",
    );
    const laptop = `ip link add tun type veth peer name tun netns ${containerOf("shop_near").pid}
      ${gateway} sh -c 'ip addr add 192.0.2.1/24 dev tun; ip link set tun up'
      ip addr add 192.0.2.2/24 dev tun; ip link set tun up; ip route add default via 192.0.2.1
      for port in 8000 9000; do curl -s -m 3 --noproxy '*' http://${vip}:$port/ || echo closed; done; ip link del tun`;
    const answers = () => spawnSync("unshare", ["--net", "sh", "-ec", laptop], { encoding: "utf8" }).stdout;
    assert.equal(answers(), "ok\nok\n");
    at("service update --allow-to-add far,port=8000 shop_near");
    await eventually("only the allowed port answers", 20_000, () => answers() === "ok\nclosed\n");
  });

  it("names the connections that a first allow_from resets", () => {
    const warningsOf = (flags) => outputOf(`service update -d ${flags} shop_far`).stderr;
    assert.match(
      warningsOf("--allow-from-add near"),
      /resets open connections once.*from shop_near to the published port 8080/,
    );
    for (const flags of [
      "--allow-from-add far",
      "--policy-rm all --allow-opening",
      "--allow-from-add near --allow-from-add nodes",
    ])
      assert.doesNotMatch(warningsOf(flags), /resets/);
  });
});
