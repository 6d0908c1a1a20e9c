// Runs the whole engine against models of small servers, in simulated time.

import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { createQueue } from "#base/queue.ts";
import { fakeControl } from "#client/testing/fake-control.ts";
import { explainTarget } from "#diagnosis/paths/explain.ts";
import { createBudget } from "#diagnosis/paths/gather/budget.ts";
import { smallCluster } from "#diagnosis/paths/testing/small-cluster.ts";
import { FlowsResponse, ProbeKind, ProbeResult, ServiceView } from "#proto/gen/control.ts";
import { TaskSpec, TaskState } from "#proto/gen/types.ts";
import { inVirtualTime } from "#test-cluster/faults/planted/replay/virtual-timers.ts";

const failing = (code) => () => {
  throw new TswarmError(code, "not here");
};
const TASKS = [
  ...smallCluster.tasks,
  ...[2, 3].map((slot) => ({ ...smallCluster.tasks[0], id: `client${slot}`, slot })),
];
const LISTENER = { address: "0.0.0.0", capacity: 100 };

/** From three clients. */
const why = async (to, server, options = {}, methods = {}) => {
  const answer = async (probe) => {
    await sleep(2);
    if (probe.kind === ProbeKind.PROBE_SOCKETS)
      return { server: (await server.sockets?.(probe)) ?? { sockets: [LISTENER] } };
    return probe.kind === ProbeKind.PROBE_TCP || probe.dialogue?.tls ? server.connect(probe) : {};
  };
  const control = fakeControl({
    listFaults: () => ({ faults: [] }),
    ...Object.fromEntries(["trace", "logs", "flows"].map((name) => [name, failing("unsupported")])),
    listNodes: () => ({ nodes: smallCluster.nodes.map((node) => ({ node })) }),
    listNetworks: () => smallCluster,
    listServices: () => ({ services: smallCluster.services.map((service) => ServiceView.fromPartial({ service })) }),
    listTasks: () => ({ tasks: TASKS }),
    getCluster: () => ({}),
    doctor: () => [],
    probe({ probes }) {
      const results = createQueue();
      const sending = probes.map(async (probe, index) => {
        const addresses = [probe.target.startsWith("web") ? "10.0.1.100" : probe.target];
        results.push(ProbeResult.fromPartial({ index, outcome: "answered", addresses, ...(await answer(probe)) }));
      });
      void Promise.all(sending).then(() => results.end());
      return results;
    },
    ...methods,
  });
  const all = await inVirtualTime(1e12, () => explainTarget(control, "client", to, { thorough: true, ...options }));
  expect(all).to.have.lengthOf(3);
  return all.map(({ diagnosis }) => diagnosis);
};

const answers = async (...args) => [
  ...new Set((await why(...args)).map(({ reached, cause, summary }) => (reached ? "works" : (cause?.code ?? summary)))),
];

const oneWorker = (pageMs, busyMs = 0, capacity = 100) => {
  let freeAt = busyMs;
  const leftMs = () => Math.max(freeAt - performance.now(), 0);
  return {
    requests: 0,
    queued: 0,
    async connect({ httpPath, timeoutMs }) {
      if (leftMs() > 0) this.queued++;
      if (!httpPath) return {};
      this.requests++;
      const needsMs = leftMs() + pageMs;
      freeAt = performance.now() + needsMs;
      await sleep(Math.min(needsMs, timeoutMs || 2_000));
      return needsMs > timeoutMs ? { reply: "silent" } : { reply: "http", httpStatus: 200 };
    },
    async sockets({ timeoutMs }) {
      await sleep(Math.min(leftMs(), timeoutMs));
      return leftMs() > 0
        ? { overdue: 1, sockets: [{ ...LISTENER, queued: 1, stalledMs: timeoutMs }] }
        : { sockets: [{ ...LISTENER, capacity }] };
    },
  };
};

/** Like iperf3. */
const listensAnew = () => {
  let readyAt = 0;
  return {
    connect() {
      if (performance.now() < readyAt) return { reply: "reset" };
      readyAt = performance.now() + 50;
      return {};
    },
  };
};

describe("the budget of probes", () => {
  it("sends the requests of all clients, one at a time", async () => {
    const server = oneWorker(20);
    expect(await answers("http://web/", server)).to.deep.equal(["works"]);
    expect(server).to.include({ requests: 3, queued: 0 });
  });

  it("asks once for a slow page, waits as long as --timeout allows, and says what it has left out", async () => {
    const server = oneWorker(25_000);
    const all = await why("http://web/", server, { deadlineMs: 40_000 });
    expect(all.map(({ reached }) => reached)).to.deep.equal([true, true, true]);
    expect(all[2].advice.join()).to.contain("To spare the server");
    expect(server.requests).to.equal(1);
  });

  it("leaves one request in a server that hangs on it, and does not blame the queue behind it", async () => {
    const server = oneWorker(500_000);
    expect(await answers("http://web/", server)).to.deep.equal(["no_http_answer"]);
    expect(server.requests).to.equal(1);
  });

  it("adds no connection to a short queue while a slow page is computed", async () => {
    const server = oneWorker(3_000, 0, 5);
    expect(await answers("http://web/", server)).to.deep.equal(["works"]);
    expect(server.queued).to.equal(0);
  });

  it("blames a queue that stood still before, and adds no request to it", async () => {
    const server = oneWorker(1, 500_000);
    expect(await answers("http://web/", server)).to.deep.equal(["not_accepting"]);
    expect(server.requests).to.equal(0);
  });

  it("does not give a client the result of another one whose request was lost", async () => {
    const connect = ({ taskId, httpPath, timeoutMs }) => {
      if (!httpPath) return {};
      return taskId === "t-client" ? sleep(timeoutMs, { reply: "silent" }) : { reply: "http", httpStatus: 200 };
    };
    expect((await why("http://web/", { connect })).map(({ reached }) => reached)).to.deep.equal([false, true, true]);
  });

  for (const thorough of [true, false]) {
    const command = thorough ? "net why" : "net test";
    it(`lets ${command} pass a server that listens anew after each connection`, async () =>
      expect(await answers("web:5201", listensAnew(), { thorough })).to.deep.equal(["works"]));

    it(`lets ${command} fail a server that also resets a single connection`, async () =>
      expect(await answers("web:5201", { connect: () => ({ reply: "reset" }) }, { thorough })).to.deep.equal([
        "connection_reset",
      ]));
  }
});

describe("slow requests that others may answer differently", () => {
  /** Only the first one gets status 200. */
  const send = (deadlineMs, isForTests, way, targets) =>
    inVirtualTime(1e12, async () => {
      const budget = createBudget(deadlineMs, isForTests);
      const ask = ({ target }) => sleep(2_000, { outcome: "answered", httpStatus: target === targets[0] ? 200 : 503 });
      const sending = targets.map((target) => budget.send(ask, [{ name: "web" }], { target, httpPath: "/" }, way));
      const results = await Promise.all(sending);
      expect(performance.now()).to.be.below(deadlineMs);
      return results.map((result) => (budget.isBorrowed(result) ? "borrowed" : result.httpStatus));
    });
  const addresses = (length) => Array.from({ length }, (_, i) => `192.0.2.${i}`);

  it("are all sent by tests, within their deadline", async () =>
    expect(await send(60_000, true, "proxy", addresses(50))).to.deep.equal([200, ...Array(49).fill(503)]));

  it("pass each proxy while there is time", async () => {
    expect(await send(30_000, false, "proxy", addresses(3))).to.deep.equal([200, 503, 503]);
    expect(await send(9_000, false, "proxy", addresses(3))).to.deep.equal([200, 503, "borrowed"]);
  });

  it("are sent for each name of a server", async () =>
    expect(await send(9_000, false, "", ["web", "shop_web"])).to.deep.equal([200, 503]));
});

describe("a request", () => {
  for (const url of ["http://web/", "https://web/"])
    it(`for ${url} does not pass if its node gives no result`, async () => {
      const connect = ({ httpPath }) => (httpPath ? { outcome: "failed", error: "the node did not answer" } : {});
      expect((await answers(url, { connect })).join()).to.match(/^the answer to GET \/ is unknown: the node did/);
    });

  it("over TLS follows redirects", async () => {
    const redirecting = (location) => ({
      connect: ({ httpPath }) => ({
        program: { tls: { outcome: "completed", httpStatus: httpPath === "/" ? 301 : 200, page: { location } } },
      }),
    });
    expect(await answers("https://web/", redirecting("https://web/"))).to.deep.equal(["redirect_loop"]);
    expect(await answers("https://web/", redirecting("/login"))).to.deep.equal(["works"]);
  });

  const logging =
    (task, text) =>
    ({ ref }) =>
      ref === task ? [{ lines: [{ data: Buffer.from(text), atUs: Date.now() * 1_000 }] }] : [];

  for (const [httpStatus, line] of [
    [502, "invalid request block size"],
    [404, "[pid: 1] GET /api => generated 1 bytes in 1 msecs (HTTP/1.0 404)"],
    [400, '[02/Jan/2027] "\\x00" 400 157'],
    [200, "error"],
  ])
    it(`with status ${httpStatus} shows the log of the server behind only if it fails`, async () => {
      const connect = ({ httpPath }) => (httpPath ? { reply: "http", httpStatus } : {});
      const [{ advice }] = await why("http://web/", { connect }, {}, { logs: logging("t-db", line) });
      expect(advice.join().includes(`shop_db.1 on the server's network logged "${line}"`)).to.equal(httpStatus >= 400);
    });

  it("shows the addresses of a client that complains, without credentials", async () => {
    const env = {
      API_HOST: '"web"',
      DB_URL: "pg://ann:se/cr@et@web:1/x?key=secret",
      HOST_PASSWORD: "web",
      MAIL_HOST: "mail",
    };
    const tasks = TASKS.map((task) => ({ ...task, spec: TaskSpec.fromPartial({ container: { env } }) }));
    const methods = { listTasks: () => ({ tasks }), logs: logging("t-client", "Error: getaddrinfo") };
    const [{ summary }] = await why("http://web/", oneWorker(1), {}, methods);
    expect(summary.match(/`.*?`/g)).to.deep.equal(['`API_HOST="web"`', "`DB_URL=pg://web:1`"]);
  });

  it("warns of a name that two stacks have", async () => {
    const [attachment] = smallCluster.tasks[1].attachments;
    const twin = {
      ...smallCluster.tasks[1],
      id: "twin",
      serviceId: "s-twin",
      serviceName: "b_web",
      attachments: [{ ...attachment, ipv4: "10.0.1.77/24", aliases: ["web-front"] }],
    };
    const [{ summary }] = await why(
      "web-front:80",
      oneWorker(1),
      {},
      { listTasks: () => ({ tasks: [...TASKS, twin] }) },
    );
    expect(summary).to.match(/leads at random to shop_web.*b_web/);
  });

  it("over TLS warns without an answer, because the page may only be slow", async () => {
    const connect = () => ({ program: { tls: { outcome: "completed", reply: "silent" } } });
    const [{ reached, summary }] = await why("https://web/", { connect });
    expect([reached, summary]).to.match(/^true.*does not answer in time/);
  });

  it("warns of a server whose only message sounds like an error", async () => {
    const [{ reached, summary }] = await why("web:80", { connect: () => ({ reply: "data", lastWords: "failed 0" }) });
    expect([reached, summary]).to.match(/^true.*says "failed 0"/);
  });

  it("passes with the findings of status about its server", async () => {
    const status = { ...smallCluster.tasks[1].status, state: TaskState.TASK_REJECTED, error: "no such image" };
    const listTasks = () => ({ tasks: [...TASKS, { ...smallCluster.tasks[1], id: "web2", slot: 2, status }] });
    const [{ advice }] = await why("http://web/", oneWorker(1), {}, { listTasks });
    expect(advice.join()).to.match(/`tsctl status` reports: .*no such image/);
  });

  it("passes with notes if real traffic can't be read", async () => {
    const flows = () => [FlowsResponse.fromPartial({ nodeId: "id-node2", error: "the kernel lacks BPF" })];
    const [{ reached, advice }] = await why("http://web/", oneWorker(1), {}, { flows });
    expect([reached, advice.join()]).to.match(/^true.*shop_web\.1 itself could not be read: the kernel lacks BPF/);
    const [refused] = await why("http://web/", oneWorker(1), {}, { logs: failing("forbidden") });
    expect([refused.reached, refused.advice.join()]).to.match(/^true.*The log of shop_web\.1 could not be read/);
  });
});
