// A replacement takes the addresses of the old task without quarantine, also on another node. All paths must then lead to it.
import { expect } from "chai";
import { eventually, list, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

const IMAGE = "localhost/busybox:1";

describe("a replica in a full overlay and a full ingress network", function () {
  this.timeout(180_000);
  let cluster: TestCluster;
  const at = (line: string): string => tsctl(cluster.node("node1"), ...line.split(" "));
  const running = () =>
    list(cluster, "node1", "service", "ps", "web").find(({ CurrentState }) => CurrentState!.startsWith("Running"))!;
  const otherNode = (): string => (running().Node === "node1" ? "node2" : "node1");

  const untilServed = (): Promise<boolean> =>
    eventually("all paths lead to the task", 15_000, () => {
      const answers = cluster.layout.nodes.flatMap(({ name, ipv4, ipv6 }) => {
        const curl = (...args: string[]): string =>
          cluster.onHost(name, "curl", "-sf", "-m2", "--noproxy", "*", ...args);
        return [
          curl(`http://${ipv4}:8080/hostname`),
          curl(`http://[${ipv6}]:8080/hostname`),
          curl("-H", "Host: web.test", `http://${ipv4}/hostname`),
        ];
      });
      answers.push(at("exec client timeout 2 wget -qO- http://web/hostname"));
      expect([...new Set(answers)]).to.deep.equal([at(`exec ${running().ID} cat /etc/hostname`)]);
      return true;
    });

  before(async () => {
    cluster = await startCluster("tswfull", 137, 2, 1, ["--ingress-subnet=172.30.0.0/28"]);
    at("network create --attachable --ipv6 --subnet 10.77.0.0/29 small");
    at(`run -d --name client --node node1 --network small ${IMAGE} sleep 9999`);
    const web =
      "--name web --network small -p 8080:80 -p web.test:80/http --mount type=volume,source=data,target=/data";
    at(`service create ${web} ${IMAGE} httpd -f -h /etc`);
    const crowd = "service create -d --replicas 20 --constraint node.hostname==none";
    at(`${crowd} --network small ${IMAGE}`);
    at(`${crowd} -p 8081:80 ${IMAGE}`);
    await untilServed();
  });
  after(() => cluster?.down());

  const changes = {
    "an update": () => at("service update --force --timeout 60s web"),
    "a move of its volume": () => at(`volume move --timeout 60s data --to ${otherNode()}`),
    "a move back": () => at(`volume move --timeout 60s data --to ${otherNode()}`),
  };
  for (const [name, change] of Object.entries(changes))
    it(`keeps its addresses in ${name}`, async () => {
      const old = running();
      expect(old.Addresses).to.contain("10.77.0.").and.contain("172.30.0.");
      change();
      expect(running()).to.include({ Addresses: old.Addresses }).and.not.include({ ID: old.ID });
      await untilServed();
    });
});
