import { join } from "node:path";
import { expect } from "chai";
import { loadIdentity, saveIdentity } from "#base/node/identity-files.ts";
import { readCertificate } from "#base/node/pki.ts";
import { createKeyAndRequest, issueCertificate } from "#base/node/x509.ts";
import { eventually, list, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import { caOfCluster } from "#test-cluster/harness/namespaces/ca.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { isAlive, sleep } from "#test-cluster/harness/namespaces/system.ts";

describe("nodes with expired certificates", () => {
  let cluster: TestCluster;
  let ca: Awaited<ReturnType<typeof caOfCluster>>;
  before(async () => {
    cluster = await startCluster("expired", 63, 3, 2);
    ca = await caOfCluster(cluster);
    for (const node of ["node1", "node3"]) {
      const where = ["--constraint", `node.hostname==${node}`, "localhost/busybox:1", "sleep", "infinity"];
      tsctl(cluster.node("node1"), "service", "create", "--name", `on-${node}`, ...where);
    }
  });
  after(() => cluster?.down());

  const identityDir = (node: string): string => join(cluster.node(node).dir, "data/identity");
  const stop = async (node: string): Promise<void> => {
    const pid = cluster.agentPid(node);
    process.kill(pid);
    while (isAlive(pid)) await sleep(20);
  };
  /** Replaces the node's certificate with an expired one, as if the node had been down for months. */
  const age = async (node: string): Promise<void> => {
    const { nodeId, clusterId, role, caPem, keyPem } = loadIdentity(identityDir(node))!;
    const { keyPem: newKey, csrPem } = await createKeyAndRequest();
    const certificatePem = await issueCertificate(ca, csrPem, { nodeId, clusterId, role }, Date.now(), 1);
    saveIdentity(identityDir(node), { keyPem: newKey, formerKeyPems: [keyPem], certificatePem, caPem });
  };
  const isValid = (node: string): boolean =>
    readCertificate(loadIdentity(identityDir(node))!.certificatePem).notAfter > Date.now();
  const isReady = (node: string): boolean =>
    list(cluster, "node1", "node", "ls").some((n) => n.Hostname === node && n.Status === "Ready");
  const pidOf = (service: string): string => {
    const [task] = JSON.parse(tsctl(cluster.node("node1"), "inspect", `${service}.1`));
    return String(task.status.pid);
  };

  it("a worker renews its certificate while its containers keep running", async () => {
    const pid = pidOf("on-node3");
    await stop("node3");
    await age("node3");
    await cluster.startAgent("node3");
    await eventually("node3 has a new certificate", 30_000, () => isValid("node3"));
    await eventually("node3 is ready", 30_000, () => isReady("node3"));
    expect(pidOf("on-node3")).to.equal(pid);
  });

  it("all managers renew at the same time from their own state and form a quorum again", async () => {
    const pid = pidOf("on-node1");
    for (const node of ["node1", "node2"]) await stop(node);
    for (const node of ["node1", "node2"]) await age(node);
    await Promise.all(["node1", "node2"].map((node) => cluster.startAgent(node)));
    for (const node of ["node1", "node2"])
      await eventually(`${node} has a new certificate`, 60_000, () => isValid(node));
    await eventually("all are ready", 60_000, () => ["node1", "node2", "node3"].every(isReady));
    expect(pidOf("on-node1")).to.equal(pid);
  });
});
