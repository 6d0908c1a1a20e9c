// Real servers of Debian that are healthy. The probes must neither disturb them nor find a fault.
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { unpackPackage } from "#base/testing/debian-package.ts";
import { repetitions } from "#base/testing/repetitions.ts";
import { eventually, exec, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import { answerOf, WORKS } from "#test-cluster/faults/planted/rows/row.ts";
import { testImages } from "#test-cluster/harness/images/images.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { loadImages } from "#test-cluster/harness/namespaces/form.ts";

const RUNS = repetitions(20);
const ROUTE = "https://app.localhost";

/** The slow page takes longer than `net why` waits by default. */
const APP = `import time
def app(request, respond):
    print("begins", request["PATH_INFO"], flush=True)
    time.sleep(5 if request["PATH_INFO"].startswith("/slow") else 0)
    respond("200 OK", [])
    return [b"ok"]`;

const image = (name: string, script?: string) => ({
  image: `localhost/${name}:1`,
  ...(script && { entrypoint: ["sh", "-c", script] }),
});
/** For programs that no test image has. */
const ofMachine = (script: string, ...volumes: string[]) => ({
  ...image("busybox", script),
  volumes: ["/usr:/usr:ro", ...volumes],
});

const services = () => ({
  iperf3: image("tools", "exec iperf3 -s"),
  postgres: image("postgres", "initdb -N /data/db && exec postgres -D /data/db -h '*'"),
  gunicorn: {
    ...ofMachine(
      `echo '${APP}' >/tmp/app.py; PYTHONPATH=/opt exec /usr/bin/python3 -m gunicorn -w 1 -b :8000 --chdir /tmp app:app`,
      `${unpackPackage("python3-gunicorn")}/usr/lib/python3/dist-packages:/opt:ro`,
    ),
    "x-ports": ["app.localhost:8000/https"],
  },
  nginx: image("web"),
  redis: image("cache"),
  nats: image("nats"),
  etcd: image(
    "etcd",
    "exec etcd --data-dir /data --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://etcd:2379",
  ),
  prometheus: image("prometheus", "exec prometheus --config.file /dev/null --storage.tsdb.path /data"),
  dropbear: ofMachine("dropbearkey -t ed25519 -f /tmp/key && exec dropbear -FE -r /tmp/key"),
  rsync: ofMachine("exec rsync --daemon --no-detach --config /dev/null --log-file /dev/stdout </dev/null"),
});

/** Each server with its port, and the arguments of `net why` if it has a page. */
const TARGETS = [
  ["iperf3:5201"],
  ["postgres:5432"],
  ["gunicorn:8000", "http://gunicorn:8000/slow"],
  ["nginx:80"],
  ["redis:6379"],
  ["nats:4222"],
  ["etcd:2379", "http://etcd:2379/health"],
  ["prometheus:9090", "http://prometheus:9090/-/healthy"],
  ["dropbear:22"],
  ["rsync:873"],
];

describe("healthy real servers", function () {
  this.timeout(900_000);
  let cluster: TestCluster;
  let file: string;
  const at = (...args: string[]): string => tsctl(cluster.node("node1"), ...args);
  const outputOf = (...args: string[]): string => {
    try {
      return at(...args);
    } catch (error) {
      if (!error.stdout) throw error;
      return error.stdout;
    }
  };
  const why = (...args: string[]) =>
    outputOf("net", "why", "--format", "json", ...args)
      .trim()
      .split("\n")
      .map((line) => JSON.parse(line));
  const expectWorks = (from: string, to: string): void => {
    for (const diagnosis of why("--timeout", "30s", from, to))
      expect(answerOf(diagnosis), diagnosis.summary).to.equal(WORKS);
  };
  /** The only worker answers this last request after all that are queued. */
  const requestsFor = (page: string): number => {
    exec(cluster, "s_client.1", "curl", "-fs", "gunicorn:8000");
    return at("service", "logs", "--raw", "s_gunicorn").split(`begins ${page}\n`).length - 1;
  };

  before(async () => {
    cluster = await startCluster("healthy", 163, 2, 1);
    loadImages(
      cluster,
      testImages.filter(({ isLarge }) => isLarge).map(({ archive }) => archive),
    );
    const tests = [
      ...TARGETS.map(([to]) => ({ from: "client", to })),
      { from: "client", to: "gunicorn:8000", http_status: 200 },
      { from: "outside", to: ROUTE, http_status: 200 },
    ];
    const client = { ...image("tools"), deploy: { replicas: 2 } };
    file = join(cluster.layout.dir, "s.json");
    writeFileSync(file, JSON.stringify({ services: { ...services(), client }, "x-tests": tests }));
    at("stack", "deploy", "--detach=false", "-c", file, "s");
    for (const [to] of TARGETS)
      await eventually(
        `${to} listens`,
        60_000,
        () => exec(cluster, "s_client.1", "socat", "-u", "/dev/null", `TCP:${to}`) === "",
      );
  });
  after(() => cluster?.down());

  describe("with one worker and a slow page", () => {
    it("get one request from two clients, and the time of --timeout", () => {
      expectWorks("client", "http://gunicorn:8000/slow1");
      expect(requestsFor("/slow1")).to.equal(1);
    });

    it("get one direct request, and at most one through each proxy", () => {
      expectWorks("outside", `${ROUTE}/slow2`);
      expect(requestsFor("/slow2")).to.be.within(2, 3);
    });

    it("get no further request while one is unanswered, and are not blamed for the queue", () => {
      const [{ cause, summary, remedy }] = why("outside", `${ROUTE}/slow3`);
      expect(cause?.code, summary).to.equal("no_http_answer");
      expect(remedy).to.contain("--timeout");
      expect(requestsFor("/slow3")).to.equal(1);
    });
  });

  it(`pass net test ${RUNS} times`, () => {
    for (let run = 0; run < RUNS; run++) {
      const output = outputOf("net", "test", "-f", file);
      expect(output.match(/^ok /gm), output).to.have.lengthOf(TARGETS.length + 2);
    }
  });

  for (const [socket, to = socket] of TARGETS)
    it(`pass net why ${RUNS} times: ${to}`, () => {
      for (let run = 0; run < RUNS; run++) expectWorks("client", to);
    });

  it("have their complaint shown when PostgreSQL has turned a client away", () => {
    expect(() => exec(cluster, "s_postgres.1", "psql", "-h", "postgres", "-c", "")).to.throw();
    const [diagnosis] = why("--timeout", "30s", "postgres", "postgres:5432");
    expect([diagnosis.summary, ...diagnosis.advice].join()).to.contain("no pg_hba.conf entry");
  });
});
