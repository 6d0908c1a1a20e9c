import { execFileSync } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { debianDocker } from "#base/testing/debian-package.ts";
import { manyImages } from "#node-agent/storage/images/testing/testdata-archives.ts";
import { eventually, list, refused, tsctl } from "#test-cluster/e2e/fixture.ts";
import { sharedCluster } from "#test-cluster/e2e/shared-cluster.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

const IMAGE = "localhost/built-app";
const composeWith = (replicas: number): string => `
services:
  app:
    build: .
    image: ${IMAGE}
    command: sleep infinity
    volumes: ["data:/data", "built_outside:/outside"]
    stop_grace_period: 10ms
    deploy: { replicas: ${replicas}, update_config: { monitor: 10ms }, placement: { constraints: [node.role==worker] } }
volumes: { data: {}, built_outside: { external: true } }
`;

describe("the builds of a stack, on a manager with more images than its description holds", () => {
  let cluster: TestCluster;
  let dir: string;
  const digests: string[] = [];
  const at = (...args: string[]): string => tsctl(cluster.node("node1"), ...args);
  const imagesOn = (node: string): string => tsctl(cluster.node(node), "image", "ls", "--all", "--no-trunc");
  const release = (text: string, replicas: number): void => {
    writeFileSync(join(dir, "text"), text);
    writeFileSync(join(dir, "compose.yaml"), composeWith(replicas));
    digests.push(/Built (\S+)/.exec(at("stack", "deploy", "--build", "-c", join(dir, "compose.yaml"), "built"))![1]!);
  };
  const dockerRun = (): string => {
    const env = { HOME: dir, DOCKER_HOST: `unix://${join(cluster.node("node2").dir, "run/docker.sock")}` };
    return execFileSync(debianDocker(), ["run", "--rm", IMAGE, "cat", "/text"], {
      env,
      encoding: "utf8",
      stdio: "pipe",
    });
  };

  before(async () => {
    cluster = await sharedCluster(2);
    dir = join(cluster.layout.dir, "built");
    mkdirSync(dir, { recursive: true });
    writeFileSync(join(dir, "Dockerfile"), "FROM localhost/busybox:1\nCOPY text /\n");
    writeFileSync(`${dir}.tar`, await manyImages(700));
    at("image", "load", "-i", `${dir}.tar`);
    at("volume", "create", "--node", "node2", "built_outside");
  });

  it("get a second copy without any replica", async () => {
    release("one", 0);
    // The worker names the image after it has stored it.
    const isNamedCopy = (row: string): boolean => row.includes(IMAGE) && row.includes(digests[0]!);
    await eventually("the worker has the image", 60_000, () => imagesOn("node2").split("\n").some(isNamedCopy));
  });

  it("run on the worker in their latest version", () => {
    expect(dockerRun()).to.equal("one");
    release("two", 0);
    expect(tsctl(cluster.node("node2"), "run", "--rm", IMAGE, "cat", "/text")).to.equal("two");
    expect(dockerRun()).to.equal("two");
    release("three", 1);
    expect(at("exec", "built_app", "cat", "/text")).to.equal("three");
  });

  it("are collected on all nodes once they are nameless and unused", async () => {
    at("stack", "rm", "built");
    const left = (node: string): string[] =>
      imagesOn(node)
        .split(/\s+/)
        .filter((word) => digests.includes(word));
    for (const node of ["node1", "node2"])
      await eventually(`${node} has only the last build`, 60_000, () => left(node).join() === digests[2]);
  });

  it("are removed with the stack's own volumes, also a second time", () => {
    release("three", 1);
    const remove = ["stack", "rm", "--volumes", "--images", "built"];
    expect(at(...remove))
      .to.contain("Removing volume built_data")
      .and.contain(`Removing image ${IMAGE}`);
    expect(at(...remove)).not.to.contain("Removing");
    expect(list(cluster, "node1", "volume", "ls").map(({ Name }) => Name)).to.deep.equal(["built_outside"]);
    expect(imagesOn("node1")).not.to.contain(digests[2]);
    expect(refused(cluster, "node1", "stack", "rm", "built")).to.contain("there is no stack");
  });

  it("leave the other images to image prune", () => {
    expect(imagesOn("node1").match(/localhost\/old-/g)).to.have.length(700);
    at("image", "prune", "--all", "--force", "--filter", "label=old");
    expect(imagesOn("node1")).not.to.contain("localhost/old-");
  });
});
