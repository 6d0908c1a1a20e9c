import { spawn } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import type { NodeIdentity } from "#base/node/identity-files.ts";
import { readCertificate, type Subject } from "#base/node/pki.ts";
import { createCa, createKeyAndRequest, issueCertificate } from "#base/node/x509.ts";
import { eventually, list, ROOT } from "#test-cluster/e2e/fixture.ts";
import type { Attack, Attempted } from "#test-cluster/faults/attacks/attacker.ts";
import { LET_IN, type Outcome } from "#test-cluster/faults/attacks/calls.ts";
import { ensureImages } from "#test-cluster/harness/images/images.ts";
import { caOfCluster } from "#test-cluster/harness/namespaces/ca.ts";
import { createCluster, findCluster, type TestCluster, tsctl } from "#test-cluster/harness/namespaces/cluster.ts";
import { formCluster } from "#test-cluster/harness/namespaces/form.ts";

/**
 * The outcomes that count as refused. A follower answers "not_leader", because it has no sessions and does not forward
 * calls that claim another caller. Services that exist only on a node's local socket are "unsupported".
 */
const REFUSALS: readonly Outcome[] = ["forbidden", "removed", "unauthenticated", "not_leader", "unsupported"];

describe("unauthorized calls", () => {
  let cluster: TestCluster;
  let results: Attempted[];
  const identityOf = (node: string): NodeIdentity =>
    JSON.parse(readFileSync(join(cluster.node(node).dir, "data/identity/identity.json"), "utf8"));

  const signed = async (ca: Parameters<typeof issueCertificate>[0], subject: Subject, now = Date.now()) => {
    const { keyPem, csrPem } = await createKeyAndRequest();
    return { keyPem, certificatePem: await issueCertificate(ca, csrPem, subject, now, 60_000) };
  };
  before(async () => {
    await findCluster("attacks")?.down();
    const used = (await ensureImages()).images.filter(({ name }) => /busybox|web:1/.test(name));
    cluster = await createCluster({
      name: "attacks",
      number: 61,
      nodes: 6,
      images: used.map(({ archive }) => archive),
    });
    await formCluster(cluster, 4);
    const node1 = cluster.node("node1");
    const former = { "demoted manager": identityOf("node3"), "removed manager": identityOf("node4") };
    const removedWorker = identityOf("node6");
    for (const node of ["node3", "node4"]) tsctl(node1, "node", "demote", node);
    for (const node of ["node3", "node4"])
      await eventually(`${node} has a worker's certificate`, 20_000, () => {
        return readCertificate(identityOf(node).certificatePem).role === "worker";
      });
    const isUp = (name: string) =>
      list(cluster, "node1", "node", "ls").some((n) => n.Hostname === name && n.Status === "Ready");
    await eventually("the demoted manager is ready again", 20_000, () => isUp("node3"));
    for (const node of ["node4", "node6"]) tsctl(node1, "node", "rm", "--force", node);

    const ca = await caOfCluster(cluster);
    const id = ca.clusterId;
    const { nodeId } = readCertificate(identityOf("node1").certificatePem);
    const manager = { nodeId, clusterId: id, role: "manager" } as const;
    const attack: Attack = {
      targets: [1, 2].map((raftId) => ({
        address: `${cluster.node(`node${raftId}`).ipv4}:2377`,
        claim: { clusterId: id, from: 3 - raftId, to: raftId },
      })),
      identities: {
        "no certificate": null,
        "certificate of another CA": await signed(await createCa(Date.now()), manager),
        "expired certificate": await signed(ca, manager, Date.now() - 3_600_000),
        worker: identityOf("node5"),
        "removed worker": removedWorker,
        ...former,
        "current manager": identityOf("node1"),
      },
      allowed: { "current manager": "/", worker: "/tswarm.v1.Dispatcher/" },
      forged: JSON.stringify(manager),
    };
    const file = join(cluster.layout.dir, "attack.json");
    writeFileSync(file, JSON.stringify(attack));
    const script = join(ROOT, "test-cluster/faults/attacks/attacker.ts");
    results = JSON.parse(cluster.onHost("node5", process.execPath, script, file));
  });
  after(() => cluster?.down());

  const letIn = (identity: string, isForged?: boolean): string[] => [
    ...new Set(
      results
        .filter((r) => r.identity === identity && (isForged === undefined || r.isForged === isForged))
        .filter((r) => !REFUSALS.includes(r.outcome))
        .map((r) => `${r.path.replace("/tswarm.v1.", "")}: ${r.outcome}`),
    ),
  ];

  it("a current manager gets access, which shows that the calls can succeed", () => {
    const paths = letIn("current manager", false);
    expect(paths).to.include.members([`Control/ListNodes: ${LET_IN}`, `Ca/IssueCertificate: ${LET_IN}`]);
    expect(paths.length).to.be.greaterThan(35);
  });

  for (const identity of ["no certificate", "certificate of another CA"])
    it(`${identity}: may only get the CA's certificates`, () => {
      expect(letIn(identity)).to.deep.equal([`Ca/GetRootCa: ${LET_IN}`, `Ca/GetTrustedCas: ${LET_IN}`]);
    });

  for (const identity of ["expired certificate", "removed worker", "demoted manager", "removed manager"])
    it(`${identity}: has no access`, () => {
      expect(letIn(identity)).to.deep.equal([]);
    });

  it("worker: may only open its session, renew its certificate and manage its own containers and networks", () => {
    const [ofControl, others] = [true, false].map((isControl) =>
      letIn("worker").filter((path) => path.startsWith("Control/") === isControl),
    );
    const paths = others!.map((path) => path.replace(/:.*/, ""));
    const ofDispatcher = [
      "Dispatcher/Session",
      "Dispatcher/Serve",
      "Dispatcher/FindServiceImages",
      "Dispatcher/RecordCopies",
      "Dispatcher/RecordVolumes",
      "Dispatcher/MoveTasks",
      "Dispatcher/ReportDenial",
      "Dispatcher/TestOverlays",
    ];
    const ofCa = ["Ca/GetRootCa", "Ca/GetTrustedCas", "Ca/IssueCertificate"];
    expect(paths).to.have.members([...ofCa, "Floating/Lease", ...ofDispatcher]);
    const missing = ["StartContainer", "StopContainer", "RestartContainer", "UpdateContainer", "RemoveContainer"];
    missing.push("GetTask", "GetNetwork", "RemoveNetwork", "ConnectNetwork", "DisconnectNetwork");
    expect(ofControl).to.have.members([
      ...missing.map((method) => `Control/${method}: not_found`),
      "Control/RunContainer: invalid",
      `Control/GetRepeatWindow: ${LET_IN}`,
      `Control/ListNetworks: ${LET_IN}`,
      `Control/PruneNetworks: ${LET_IN}`,
    ]);
  });

  it("the cluster keeps working and reports who was refused", () => {
    const text = tsctl(cluster.node("node1"), "cluster", "status");
    const { nodeId } = readCertificate(identityOf("node3").certificatePem);
    expect(text)
      .to.match(/refused/i)
      .and.contain(nodeId);
  });

  it("a worker that reports absurd values does not affect other nodes", async () => {
    const node1 = cluster.node("node1");
    tsctl(node1, "network", "create", "--driver", "overlay", "--attachable", "between");
    const service = [
      "--name",
      "web",
      "--publish",
      "8090:80",
      "--constraint",
      "node.hostname==node1",
      "localhost/web:1",
    ];
    tsctl(node1, "service", "create", ...service);

    process.kill(cluster.agentPid("node5"));
    const { netns, dir, ipv4 } = cluster.node("node5");
    // Usually a follower, so that the agent has to find the leader.
    const manager = `${cluster.node("node2").ipv4}:2377`;
    const absurdAgent = spawn("ip", [
      ...["netns", "exec", netns, process.execPath, join(ROOT, "test-cluster/faults/attacks/absurd-agent.ts")],
      ...[join(dir, "data/identity"), manager, ipv4],
    ]);
    let output = "";
    let errors = "";
    absurdAgent.stdout.on("data", (bytes) => (output += bytes));
    absurdAgent.stderr.on("data", (bytes) => (errors += bytes));
    const closed = new Promise((resolve) => absurdAgent.once("close", resolve));
    try {
      // The agent alone can take 20 s to start on a busy machine.
      await eventually("the manager reports the invalid values", 60_000, () =>
        tsctl(node1, "cluster", "status").includes("address"),
      );
      for (let i = 0; i < 5; i++)
        for (const node of ["node1", "node2"]) {
          const where = ["--rm", "--node", node, "--network", "between", "localhost/busybox:1"];
          expect(tsctl(node1, "run", ...where, "echo", "hi")).to.equal("hi\n");
          expect(cluster.onHost(node, "curl", "-s", "-m", "5", "http://127.0.0.1:8090/")).to.match(/^\w+ 1 /);
        }
    } finally {
      absurdAgent.stdin.end();
      await closed;
    }
    expect(errors).to.equal("");
    expect(Number(output)).to.be.greaterThan(5);
  });
});
