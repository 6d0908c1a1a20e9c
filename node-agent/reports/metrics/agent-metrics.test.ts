import { mkdirSync, mkdtempSync, writeFileSync } from "node:fs";
import { request } from "node:http";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { text } from "node:stream/consumers";
import { expect } from "chai";
import { createHistogram } from "#base/histogram.ts";
import { silentLogger } from "#base/log.ts";
import { freePort } from "#base/testing/free-port.ts";
import { createAgentMetrics } from "#node-agent/reports/metrics/agent-metrics.ts";
import { metricsServer } from "#node-agent/reports/metrics/server.ts";
import { NodeRole, TaskState } from "#proto/gen/types.ts";

describe("the metrics of the agent", () => {
  const collect = (role: NodeRole, control = () => Promise.reject(new Error("the manager is being restarted"))) =>
    createAgentMetrics({
      denials: { totals: () => ({ web: 3 }) },
      node: {
        info: () => ({ role }) as never,
        session: () => ({ leader: () => "192.0.2.1:2377" }) as never,
        control,
      },
      tasks: {
        statuses: () => [{ taskId: "t", status: { state: TaskState.TASK_RUNNING } }] as never,
        get: () => ({ task: { serviceName: "web" } }) as never,
        interruptedConnections: () => 3,
      },
      meter: { containers: async () => new Map([["t", { memoryBytes: 512 } as never]]) },
      network: {
        host: {
          doctor: { drift: () => ({ found: 5, repaired: 4 }) },
          ports: { counts: () => ({ available: 2, unavailable: 1 }) },
          applyRunner: { times: () => createHistogram([1]).counts() },
          inputs: { view: { services: [{ backends: Array(4) }], published: [{ backends: Array(2) }] } },
        },
        dnsServers: { queries: () => ({ answered: 8, failed: 0 }) },
        paths: { counts: () => ({ answered: 7, unanswered: 1 }) },
        peerWatch: { counts: () => ({ peers: { suspected: 2 }, suspicions: 3 }) },
        proxy: { status: () => undefined },
      } as never,
      floating: { status: () => ({ addresses: ["192.0.2.50"], since: {}, problems: {} }) },
      supervisor: { errors: () => [] },
      health: {
        describe: () => ({ diskWarning: { path: "/data", spacePercent: 93, inodePercent: 5, since: 1 } }),
        fullestDisk: () => ({ spacePercent: 93, inodePercent: 5 }) as never,
        removedImages: () => 2,
      },
      longestTurnMs: () => 20,
      hostname: "host1",
    });

  it("include a manager that does not answer, but only on manager nodes", async () => {
    const text = await collect(NodeRole.MANAGER)(100);
    expect(text.split("\n")).to.include.members([
      "tswarm_node_connected 1",
      'tswarm_node_tasks{state="running"} 1',
      'tswarm_service_memory_bytes{service="web"} 512',
      "tswarm_interrupted_connections_total 3",
      'tswarm_node_disk_used_ratio{resource="space"} 0.93',
      'tswarm_node_disk_used_ratio{resource="inodes"} 0.05',
      "tswarm_node_disk_filling 1",
      'tswarm_floating_address_held{address="192.0.2.50"} 1',
      "tswarm_images_collected_total 2",
      "tswarm_network_backends 6",
      "tswarm_network_drift_found_total 5",
      "tswarm_network_drift_repaired_total 4",
      'tswarm_dns_queries_total{outcome="answered"} 8',
      'tswarm_network_pings_total{outcome="unanswered"} 1',
      'tswarm_network_peers{state="suspected"} 2',
      "tswarm_network_peer_suspicions_total 3",
      "tswarm_published_ports_unavailable 1",
      "tswarm_agent_event_loop_longest_turn_seconds 0.02",
      "tswarm_manager_up 0",
    ]);
    expect(await collect(NodeRole.WORKER)(100)).not.to.contain("tswarm_manager_up");
  });

  it("don't wait for a manager that accepts no connection", async () => {
    expect(await collect(NodeRole.MANAGER, () => new Promise(() => {}))(10)).to.contain("tswarm_manager_up 0");
  });
});

describe("the server of metrics", () => {
  it("serves them at /metrics, and nothing else, until it is stopped", async () => {
    const port = await freePort();
    const controller = new AbortController();
    const results = [async () => "a 1\n", () => Promise.reject(new Error("fails"))];
    const collect = () => results.shift()!();
    const running = metricsServer({ host: "127.0.0.1", port }, collect, silentLogger)(controller.signal);
    const get = async (path: string, method = "GET") => {
      const response = await fetch(`http://127.0.0.1:${port}${path}`, { method });
      return { status: response.status, text: await response.text(), type: response.headers.get("content-type") };
    };
    expect(await get("/metrics?x=1")).to.deep.equal({
      status: 200,
      text: "a 1\n",
      type: "text/plain; version=0.0.4; charset=utf-8",
    });
    expect(await get("/metrics")).to.include({ status: 500 });
    expect(await get("//")).to.include({ status: 404 });
    expect(await get("/metrics", "POST")).to.include({ status: 404 });
    controller.abort();
    await running;
    expect(await get("/metrics").catch((error) => error)).to.be.instanceOf(Error);
  });

  it("replaces the socket of a killed agent, and leaves half of Prometheus' time to the manager", async () => {
    const path = join(mkdtempSync(join(tmpdir(), "metrics-")), "folder/metrics.sock");
    mkdirSync(dirname(path));
    writeFileSync(path, "");
    const controller = new AbortController();
    const running = metricsServer({ path }, async (managerMs) => `${managerMs}\n`, silentLogger)(controller.signal);
    const get = (headers: Record<string, string>): Promise<string> =>
      new Promise((resolve, reject) =>
        request({ socketPath: path, path: "/metrics", headers }, (response) => resolve(text(response)))
          .on("error", reject)
          .end(),
      );
    expect(await get({})).to.equal("3000\n");
    expect(await get({ "x-prometheus-scrape-timeout-seconds": "1" })).to.equal("500\n");
    controller.abort();
    await running;
  });

  it("fails while another program uses the port, so that it is started again", async () => {
    const port = await freePort();
    const other = createServer().listen(port, "127.0.0.1");
    await new Promise((resolve) => other.once("listening", resolve));
    const running = metricsServer(
      { host: "127.0.0.1", port },
      async () => "",
      silentLogger,
    )(new AbortController().signal);
    expect(await running.catch((error) => error)).to.have.property("code", "EADDRINUSE");
    other.close();
  });
});
