// Docker's command line gets the warnings of the managers: of a name that one of them has postponed, and of lost restrictions.
import { spawnSync } from "node:child_process";
import { expect } from "chai";
import { debianDocker } from "#base/testing/debian-package.ts";
import { eventually, list, startCluster } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

const APP = "localhost/app:1";

describe("docker stack deploy with three managers", () => {
  let cluster: TestCluster;
  const docker = (node: string, args: string[], input = "") => {
    const host = `unix://${cluster.node(node).dir}/run/docker.sock`;
    const result = spawnSync(debianDocker(), ["-H", host, ...args], { input, encoding: "utf8", timeout: 100_000 });
    expect(result.status, result.stderr).to.equal(0);
    return result;
  };
  /** Returns the warnings. */
  const deploy = (settings = {}): string => {
    const file = { version: "3.8", services: { app: { image: APP, deploy: { replicas: 0 }, ...settings } } };
    return docker("node1", ["stack", "deploy", "-c", "-", "s"], JSON.stringify(file)).stderr;
  };
  const deployed = (): string =>
    docker("node1", ["service", "inspect", "-f", "{{.Spec.TaskTemplate.ContainerSpec.Image}}", "s_app"]).stdout;

  before(async () => {
    cluster = await startCluster("tswtags", 146);
    docker("node1", ["tag", "localhost/web:1", APP]);
  });
  after(() => cluster?.down());

  it("warns of a lost restriction, and of nothing else", () => {
    for (const _ of ["created", "unchanged"]) expect(deploy({ read_only: true })).not.to.match(/removes|adds|answer/);
    expect(deploy()).to.contain("this update removes read_only of s_app");
  });

  it("warns while a manager with a later image is cut off, and then gets that image", async () => {
    const former = deployed();
    cluster.setLink("node3", false);
    docker("node3", ["import", "-", APP], "\0".repeat(1_024));
    await eventually("a leader answers", 10_000, () => list(cluster, "node1", "node", "ls").length === 3);
    expect(deploy()).to.contain("node3 did not answer");
    cluster.setLink("node3", true);
    await eventually("the image is deployed", 30_000, () => !deploy().includes("answer") && deployed() !== former);
  });
});
