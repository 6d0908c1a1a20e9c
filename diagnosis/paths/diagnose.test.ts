import { expect } from "chai";
import type { ClusterView } from "#diagnosis/paths/cluster-view.ts";
import { diagnose } from "#diagnosis/paths/diagnose.ts";
import { pathBetween, resultsOf, smallCluster } from "#diagnosis/paths/testing/small-cluster.ts";
import type { ProbeResult } from "#proto/gen/control.ts";
import {
  EncryptionKey,
  type NetworkSpec,
  NodeState,
  PortProtocol,
  type Service,
  type Task,
  TaskState,
} from "#proto/gen/types.ts";

type Changes = Readonly<Record<string, Partial<ProbeResult>>>;

const withTask = (id: string, change: Partial<Task>): ClusterView => ({
  ...smallCluster,
  tasks: smallCluster.tasks.map((task) => (task.id === id ? { ...task, ...change } : task)),
});
const withService = (id: string, change: (service: Service) => Partial<Service>, tasks = smallCluster.tasks) => ({
  ...smallCluster,
  services: smallCluster.services.map((service) => (service.id === id ? { ...service, ...change(service) } : service)),
  tasks,
});
const status = (state: TaskState, error = "") => ({ status: { ...smallCluster.tasks[0]!.status!, state, error } });
const withoutWeb = smallCluster.tasks.filter(({ id }) => id !== "t-web");
const listensOn = (port: number, address = "") => ({ sockets: [{ protocol: 1 as const, address, port, remote: "" }] });
const timeout = { outcome: "timeout" };
const lost: Changes = { connect: timeout, "t-web connect": timeout, "t-web ping": timeout };

/** The cluster with encrypted networks, and these keys on each node. */
const encrypted = (keys: readonly Partial<EncryptionKey>[]): ClusterView => ({
  ...smallCluster,
  networks: smallCluster.networks.map((network) => ({
    ...network,
    spec: { ...network.spec!, options: { encrypted: "aes-gcm-256" } },
  })),
  nodes: smallCluster.nodes.map((node) => ({
    ...node,
    description: { ...node.description!, encryptionKeys: keys.map((key) => EncryptionKey.fromPartial(key)) },
  })),
});

const diagnosisOf = (from: string, to: string, changes: Changes = {}, cluster: ClusterView = smallCluster) => {
  const path = pathBetween(cluster, from, to);
  return diagnose(path, resultsOf(path, changes));
};

type Fault = {
  readonly path: readonly [from: string, to: string];
  readonly cluster?: ClusterView;
  readonly changes?: Changes;
  /** The check that fails, and parts of the sentence and the remedy. */
  readonly says: readonly [check: string, summary: RegExp, remedy: RegExp];
};

const FAULTS: Readonly<Record<string, Fault>> = {
  "a client that does not run": {
    path: ["client", "web:80"],
    cluster: withTask("t-client", status(TaskState.TASK_FAILED)),
    says: ["client", /^shop_client\.1 is not running$/, /service ps shop_client/],
  },
  "a client that waits for a node": {
    path: ["client", "web:80"],
    cluster: withTask("t-client", status(TaskState.TASK_PENDING, "no suitable node")),
    says: ["client", /^shop_client\.1 is not running: no suitable node$/, /service ps shop_client/],
  },
  "a misspelled name": {
    path: ["client", "clinet:80"],
    says: ["target", /called "clinet"/, /Did you mean client\?/],
  },
  "a misspelled alias": {
    path: ["client", "web-frnot:80"],
    says: ["target", /called "web-frnot"/, /Did you mean web-front\?/],
  },
  "a task that does not exist": {
    path: ["client", "web.7:80"],
    says: ["target", /called "web\.7"/, /service ls|Did you mean/],
  },
  "no common network": {
    path: ["client", "db:80"],
    says: ["network", /client\.1 is on front, shop_db is on back$/, /--network-add back shop_client/],
  },
  "no common network, and that of the target does not reach other nodes": {
    path: ["client", "db:80"],
    cluster: {
      ...smallCluster,
      networks: smallCluster.networks.map((network) =>
        network.spec?.annotations?.name === "back"
          ? { ...network, spec: { ...network.spec, driver: "bridge" } }
          : network,
      ),
    },
    says: ["network", /client\.1 is on front, shop_db is on back$/, /--network-add front shop_db/],
  },
  "only internal networks": {
    path: ["inner", "example.com:443"],
    says: ["network", /only on internal networks \(closed\)/, /--network-add NETWORK shop_inner/],
  },
  "a port that is not published": {
    path: ["node1", "node2:81"],
    says: ["port", /^port 81\/tcp is not published by any service, and no program on node2/, /--publish-add 81:PORT/],
  },
  "a service that nodes can't reach": {
    path: ["node1", "db:80"],
    says: ["port", /^node1 can reach containers only by published ports/, /--publish-add 80:80 shop_db/],
  },
  "a port that only the task's node publishes": {
    path: ["client", "node1:8080"],
    cluster: withService("s-web", ({ ports }) => ({ ports: [{ ...ports[0]!, mode: 2 }] })),
    says: ["port", /in mode host, so only on node2$/, /--publish-rm 80 --publish-add 8080:80 shop_web/],
  },
  "a published port that a program of the host has": {
    path: ["client", "node1:8080"],
    cluster: {
      ...smallCluster,
      nodes: smallCluster.nodes.map((node) => {
        const hostPorts = [{ protocol: PortProtocol.TCP, port: 8080, hostIp: "", owner: "nginx (pid 812)" }];
        return { ...node, description: { ...node.description!, hostPorts, portErrors: ["in use"] } };
      }),
    },
    says: ["port", /^nginx \(pid 812\) uses port 8080\/tcp on node1, so/, /Stop it there/],
  },
  "a port that is published on another address": {
    path: ["client", "node1:8080"],
    cluster: withService("s-web", ({ ports }) => ({ ports: [{ ...ports[0]!, hostIp: "198.51.100.1" }] })),
    says: ["port", /^port 8080\/tcp is not published/, /--publish-add/],
  },
  "a service without replicas": {
    path: ["client", "web:80"],
    cluster: withService("s-web", ({ spec }) => ({ spec: { ...spec!, replicas: 0 } }), withoutWeb),
    says: ["tasks", /^shop_web is scaled to 0$/, /service scale shop_web=1/],
  },
  "a service that waits for another one": {
    path: ["client", "web:80"],
    cluster: withService("s-web", () => ({ waitsFor: "db to run" }), withoutWeb),
    says: ["tasks", /^shop_web waits for db to run$/, /service ps/],
  },
  "a program that fails": {
    path: ["client", "web:80"],
    cluster: withTask("t-web", status(TaskState.TASK_FAILED, "exit 1")),
    says: ["tasks", /no running task: shop_web\.1 failed \(exit 1\)$/, /service logs shop_web/],
  },
  "a program whose health check fails": {
    path: ["client", "web:80"],
    cluster: withTask("t-web", {
      status: { ...smallCluster.tasks[1]!.status!, state: TaskState.TASK_STARTING, health: { state: 1, results: [] } },
    }),
    says: ["tasks", /shop_web\.1 is starting \(health: starting\)$/, /service logs shop_web/],
  },
  "a task on a lost node": {
    path: ["client", "web:80"],
    cluster: {
      ...smallCluster,
      nodes: smallCluster.nodes.map((node) =>
        node.id === "id-node2" ? { ...node, status: { ...node.status!, state: NodeState.NODE_DOWN } } : node,
      ),
    },
    says: ["tasks", /^shop_web\.1 runs on node2, which is not connected$/, /node ls/],
  },
  "an alias of another network": {
    path: ["client", "web-back:80"],
    changes: { connect: { outcome: "unresolved", addresses: [] } },
    says: ["name", /"web-back" is an alias of shop_web only on back/, /--network-add back/],
  },
  "a name that leads elsewhere": {
    path: ["client", "web:80"],
    changes: { connect: { addresses: ["203.0.113.9"] } },
    says: ["name", /leads to 203\.0\.113\.9, which is no address of shop_web/, /--host/],
  },
  "resolvers that don't answer": {
    path: ["client", "example.com:80"],
    changes: { connect: { outcome: "timeout", addresses: [] } },
    says: ["name", /the resolvers of shop_client\.1 don't answer/, /resolv\.conf/],
  },
  "a program on another port": {
    path: ["client", "web:80"],
    changes: { "t-web sockets": listensOn(8000) },
    says: ["listening", /web\.1 listens on port 80\/tcp, only on 8000$/, /Correct the port/],
  },
  "a program on the loopback address": {
    path: ["client", "web:80"],
    changes: { "t-web sockets": listensOn(80, "127.0.0.1") },
    says: ["listening", /only at 127\.0\.0\.1/, /0\.0\.0\.0/],
  },
  "a program on the address of another network": {
    path: ["client", "web:80"],
    changes: { "t-web sockets": listensOn(80, "10.0.2.3") },
    says: ["listening", /only at 10\.0\.2\.3/, /0\.0\.0\.0/],
  },
  "no path between the nodes": {
    path: ["client", "web:80"],
    changes: { ...lost, "t-web node": timeout },
    says: ["nodes", /^node1 and node2 don't reach each other: 192\.0\.2\.2 does not answer$/, /firewalls/],
  },
  "lost packets of overlays": {
    path: ["client", "web:80"],
    changes: lost,
    says: ["nodes", /packets of network front are lost between them/, /UDP port 4789/],
  },
  "lost packets of an encrypted network": {
    path: ["client", "web:80"],
    cluster: encrypted([{ epoch: 1 }]),
    changes: lost,
    says: ["nodes", /packets of network front are lost between them/, /ESP .* and UDP port 4791/],
  },
  "a node without keys for an encrypted network": {
    path: ["client", "web:80"],
    cluster: encrypted([]),
    changes: lost,
    says: ["nodes", /^node1 has no key for the encrypted network front/, /network inspect front/],
  },
  "lost packets next to a rule for another port": {
    path: ["client", "web:80"],
    changes: { ...lost, "t-web rules": { rules: ["tcp dport 22 drop"] } },
    says: ["nodes", /packets of network front are lost between them/, /UDP port 4789/],
  },
  "a firewall in the server's container": {
    path: ["client", "web:80"],
    changes: { ...lost, "t-web rules": { rules: ["chain a: tcp dport 22 drop", "chain a: tcp dport 80 drop"] } },
    says: ["firewall", /in shop_web\.1 drops packets to port 80: chain a: tcp dport 80 drop$/, /shop_web\.1/],
  },
  "a firewall for datagrams": {
    path: ["client", "web:80/udp"],
    changes: {
      connect: { outcome: "silent" },
      "t-web connect": { outcome: "silent" },
      "t-web sockets": { sockets: [{ protocol: PortProtocol.UDP, address: "", port: 80, remote: "" }] },
      "t-web rules": { rules: ["policy drop", "udp dport { 53, 70-90 } drop"] },
    },
    says: ["firewall", /drops packets to port 80: udp dport \{ 53, 70-90 \} drop$/, /accept/],
  },
  "a target outside that nobody reaches": {
    path: ["client", "192.0.2.77:80"],
    changes: { connect: timeout, "from node": timeout },
    says: ["outside", /^192\.0\.2\.77:80 does not answer, also for node1 itself$/, /routes/],
  },
  "a host that blocks containers": {
    path: ["client", "192.0.2.77:80"],
    changes: { connect: timeout },
    says: [
      "outside",
      /^node1 reaches 192\.0\.2\.77:80, but for shop_client\.1 it does not answer$/,
      /doctor --node node1/,
    ],
  },
  "a connection without an answer, for no known reason": {
    path: ["client", "web:80"],
    changes: { "t-web connect": timeout },
    says: ["connection", /^shop_web\.1 does not answer$/, /doctor/],
  },
  "a path that loses large packets": {
    path: ["client", "web:80"],
    changes: {
      "t-web mtu": { outcome: "timeout", bytes: 1_250 },
      "t-web node mtu": { outcome: "timeout", bytes: 1_300, mtu: 1_500 },
    },
    says: ["packet size", /of more than 1250 bytes .* although the network permits 1450$/, /INTERFACE mtu 1300/],
  },
};

describe("the diagnosis of a path", () => {
  for (const [what, { path, cluster, changes, says }] of Object.entries(FAULTS))
    it(`names ${what}`, () => {
      const { reached, steps, summary, remedy } = diagnosisOf(...path, changes, cluster);
      const [check, reason, help] = says;
      expect(steps.at(-1)).to.deep.equal({ check, ok: false, found: summary });
      expect(summary).to.match(reason);
      expect(remedy).to.match(help);
      expect(reached).to.equal(false);
    });

  it("passes all checks if everything works", () => {
    const { summary, steps } = diagnosisOf("client", "web:80");
    expect(summary).to.equal("shop_client.1 reaches web:80 in 0.3 ms");
    expect(steps.map(({ check }) => check)).to.deep.equal([
      ...["network", "tasks", "name", "listening", "nodes", "connection", "packet size"],
    ]);
    expect(diagnosisOf("node1", "web:80").summary).to.equal("node1 reaches web:80 in 0.3 ms");
    expect(diagnosisOf("web", "db").summary).to.equal("shop_web.1 reaches db in 0.3 ms");
  });

  it("names the command for standalone containers", () => {
    const cluster = withTask("t-client", { serviceId: "", serviceName: "", name: "box" });
    const remedyWith = (specs: Readonly<Record<string, Partial<NetworkSpec>>>): string => {
      const networks = cluster.networks.map(({ spec, ...rest }) => ({
        ...rest,
        spec: { ...spec!, ...specs[spec!.annotations!.name] },
      }));
      return diagnosisOf("box", "db:80", {}, { ...cluster, networks }).remedy;
    };
    const [bridge, attachable] = [{ driver: "bridge" }, { attachable: true }];
    expect(remedyWith({ front: bridge })).to.match(/^Only services can join back, .* Run box as a service/);
    expect(remedyWith({ front: bridge, back: attachable })).to.contain("`tsctl network connect back box`");
    expect(remedyWith({ front: attachable })).to.contain("`tsctl service update --network-add front shop_db`");
  });

  it("accepts a node whose agent does not answer, as long as the connection works", () => {
    const failed = { outcome: "failed", error: "not connected", sockets: [] };
    expect(diagnosisOf("client", "web:80", { "t-web sockets": failed }).reached).to.equal(true);
  });
});
