// Bandwidth limits of services and containers, as iperf3 measures them between two nodes.
import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { debianDocker } from "#base/testing/debian-package.ts";
import { eventually, exec, list, refused, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import { scaleTimeout, type TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

const STACK = `
services:
  server:
    image: localhost/tools:1
    command: iperf3 --server
    networks: [back]
    ports: ["5201:5201"]
    x-limit-ingress: 100mbit
    x-limit-egress: 20mbit
    deploy: { placement: { constraints: [node.hostname == node2] } }
networks:
  back: { external: true }
`;

describe("bandwidth limits", function () {
  this.timeout(scaleTimeout(120_000));
  let cluster: TestCluster;
  let firstTasks: string[];
  const at = (line: string): string => tsctl(cluster.node("node1"), ...line.split(" "));
  const tasks = (): string[] => list(cluster, "node1", "service", "ps", "s_server").map(({ ID }) => ID!);
  /** Of TCP's payload at the receiver. With -R, the server sends. */
  const mbits = (client: string, target: string): number => {
    const { end } = JSON.parse(
      exec(cluster, client, ...`iperf3 --json --time 3 --connect-timeout 3000 -c ${target}`.split(" ")),
    );
    return end.sum_received.bits_per_second / 1e6;
  };
  /** A change takes a moment to reach the node. */
  const expectRate = (client: string, target: string, limit: number) =>
    eventually(`${client} measures ${limit} Mbit/s to ${target}`, 3_000, () => {
      expect(mbits(client, target)).to.be.closeTo(limit, limit / 10);
      return true;
    });

  before(async () => {
    cluster = await startCluster("bandwidth", 239, 2, 1);
    at("network create -d overlay --attachable back");
    const file = join(cluster.node("node1").dir, "stack.yaml");
    writeFileSync(file, STACK);
    at(`stack deploy --detach=false -c ${file} s`);
    at("run -d --name client --node node1 --network back localhost/tools:1 sleep 3600");
    firstTasks = tasks();
  });
  after(() => cluster?.down());

  it("of a stack file hold in each direction", async () => {
    await expectRate("client", "s_server", 100);
    await expectRate("client", "s_server -R", 20);
  });

  it("of a container hold on a bridge, and can be changed", async () => {
    at("run -d --name bridged --node node1 --limit-egress 2mbit localhost/tools:1 sleep 3600");
    const published = cluster.node("node1").ipv4;
    await expectRate("bridged", published, 2);
    at("update --limit-egress 0 --limit-ingress 5mbit bridged");
    await expectRate("bridged", `${published} -R`, 5);
    await expectRate("bridged", published, 100);
  });

  it("hold for the sum of an overlay and a published port, and of a network that is connected later", async () => {
    const image = "localhost/tools:1";
    at(
      `run -d --name both --node node2 -p 5301:5301 -p 5301:5301/udp --limit-ingress 50mbit --limit-egress 20mbit ${image} iperf3 -s -p 5301`,
    );
    at("network connect back both");
    exec(cluster, "both", "iperf3", "--server", "--daemon");
    const targets = ["both", `${cluster.node("node2").ipv4} -p 5301`];
    for (const protocol of ["", "-u -b 60M"])
      for (const [direction, limit] of Object.entries({ "": 50, "-R": 20 }))
        await eventually(`a sum of ${limit} Mbit/s ${protocol}`, 5_000, () => {
          const runs = targets.map((target, i) => `iperf3 -J -t 4 ${protocol} ${direction} -c ${target} >/tmp/${i} &`);
          const script = `${runs.join(" ")} wait; echo [; cat /tmp/0; echo ,; cat /tmp/1; echo ]`;
          const [a, b] = JSON.parse(exec(cluster, "client", "sh", "-c", script)).map(
            ({ end }) => end.sum_received.bits_per_second / 1e6,
          );
          expect(a + b).to.be.closeTo(limit, limit / 10);
          return true;
        });
  });

  it("stay through an update by docker, and beside a policy and a fault", async () => {
    const { dir } = cluster.node("node1");
    const docker = debianDocker();
    execFileSync(docker, `-H unix://${dir}/run/docker.sock service update -d --label-add a=b s_server`.split(" "));
    at("service update --allow-from-add network:back,port=5201 --allow-to-add client,port=1 s_server");
    await expectRate("client", "s_server -R", 20);
    expect(() => exec(cluster, "s_server.1", "ping", "-c1", "-W1", "client")).to.throw();
    const fault = at("net fault add --from client --to s_server --rate 50mbit --for 2m").trim();
    await expectRate("client", "s_server", 50);
    at(`net fault rm ${fault}`);
  });

  it("are changed and removed without a restart", async () => {
    at("service update --limit-ingress 30mbit --limit-egress 0 s_server");
    await expectRate("client", "s_server", 30);
    expect(mbits("client", "s_server -R")).to.be.above(40);
    expect(tasks()).to.deep.equal(firstTasks).and.have.length(1);
    at("net doctor");
  });

  it("are refused where they can't be enforced", () => {
    at("network create -d macvlan --subnet 10.77.0.0/24 -o parent=eth0 lan");
    for (const network of ["host", "lan", "container:client"]) {
      const args = `run -d --network ${network} --limit-egress 1mbit localhost/tools:1 true`.split(" ");
      expect(refused(cluster, "node1", ...args)).to.match(/--limit-egress.*can't be enforced/);
    }
  });
});
