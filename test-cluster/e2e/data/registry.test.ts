// Images from a registry and from other nodes. Only the first node can log in to the registry and has loaded images.
import { cpSync, mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { type RegistryServer, startRegistry } from "#node-agent/storage/images/testing/registry-server.ts";
import { eventually, list, refused, tsctl } from "#test-cluster/e2e/fixture.ts";
import { ensureImages } from "#test-cluster/harness/images/images.ts";
import { createCluster, findCluster, type TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { formCluster } from "#test-cluster/harness/namespaces/form.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";

describe("images in a cluster", () => {
  let cluster: TestCluster;
  let data: string;
  let registry: RegistryServer;
  let certificates: string;
  let image: string;

  const onNode = (node: string, ...args: string[]) => tsctl(cluster.node(node), ...args);
  const imagesOn = (node: string) => list(cluster, node, "image", "ls").map((row) => `${row.Repository}:${row.Tag}`);
  const nodesOf = (service: string) =>
    list(cluster, "node1", "service", "ps", "--filter", "desired-state=running", service)
      .filter((task) => task.CurrentState?.startsWith("Running"))
      .map((task) => task.Node)
      .sort();

  before(async () => {
    await findCluster("tswreg")?.down();
    cluster = await createCluster({ name: "tswreg", number: 77, nodes: 2 });
    await formCluster(cluster, 1);
    data = mkdtempSync(join(tmpdir(), "tswarm-images-"));
    const { netns, ipv4 } = cluster.node("node1");
    registry = await startRegistry(data, { address: ipv4, isProtected: true, netns });
    certificates = join("/etc/docker/certs.d", registry.host);
    mkdirSync(certificates, { recursive: true });
    cpSync(registry.caFile, join(certificates, "ca.crt"));
    const { images } = await ensureImages();
    const { archive } = images.find(({ name }) => name === "localhost/busybox:1")!;
    onNode("node1", "image", "load", "-i", archive);
    image = `${registry.host}/team/busybox:1`;
  });
  after(async () => {
    registry?.close();
    rmSync(certificates, { recursive: true, force: true });
    rmSync(data, { recursive: true, force: true });
    await cluster?.down();
  });

  it("a service runs on all nodes, although its image was only loaded on one", () => {
    const replicas = ["--replicas", "2", "--replicas-max-per-node", "1"];
    onNode("node1", "service", "create", "--name", "loaded", ...replicas, "localhost/busybox:1", "sleep", "1d");
    expect(nodesOf("loaded")).to.deep.equal(["node1", "node2"]);
    expect(imagesOn("node2")).to.deep.equal(["localhost/busybox:1"]);
    expect(onNode("node2", "image", "ls", "--no-trunc", "-q")).to.equal(
      onNode("node1", "image", "ls", "--no-trunc", "-q"),
    );
  });

  it("nodes pull the image of a service with the credentials of its creator", () => {
    onNode("node1", "image", "tag", "localhost/busybox:1", image);
    expect(refused(cluster, "node1", "image", "push", image)).to.contain(`tsctl login -u USER ${registry.host}`);
    run("sh", ["-c", `echo secret | "$@"`, "sh", ...login("node1")]);
    onNode("node1", "image", "push", image);
    onNode("node1", "image", "rm", image);

    // The second node is not logged in. It gets the credentials of the first one.
    const flags = ["--name", "pulled", "--constraint", "node.hostname==node2", "--with-registry-auth"];
    onNode("node1", "service", "create", ...flags, image, "sleep", "1d");
    expect(nodesOf("pulled")).to.deep.equal(["node2"]);
    expect(imagesOn("node2")).to.include(image);
  });

  it("an image that does not exist is refused with the registry's message", () => {
    const missing = `${registry.host}/team/busybox:none`;
    expect(refused(cluster, "node1", "service", "create", missing)).to.match(
      /no node has the image .*manifest unknown/,
    );
    expect(refused(cluster, "node1", "service", "create", "nginx:none")).to.match(/no node has the image nginx:none/);
  });

  it("a refusal of the registry does not leave a service with the image that a node has", () => {
    onNode("node1", "logout", registry.host);
    const refusal = refused(cluster, "node1", "service", "create", "--name", "stale", image);
    expect(refusal).to.contain(`tsctl login -u USER ${registry.host}`).and.contain("--no-resolve-image");
  });

  const login = (node: string): string[] => [
    ...["bin/tsctl", "--host", `unix:${cluster.node(node).socket}`, "login", "-u", "joe", "--password-stdin"],
    registry.host,
  ];

  it("the disks of all nodes are measured and pruned, except for the images of services", async () => {
    const { images } = await ensureImages();
    for (const version of ["localhost/web:1", "localhost/web:2"])
      onNode("node2", "image", "load", "-i", images.find(({ name }) => name === version)!.archive);
    const idle = ["--name", "idle", "--replicas", "0", "localhost/web:1"];
    await eventually("the manager knows the image", 30_000, () => onNode("node1", "service", "create", ...idle));
    expect(onNode("node2", "image", "ls", "--format", "{{.Tag}}", "localhost/w*")).to.equal("1\n2\n");
    const counts = () =>
      list(cluster, "node1", "system", "df", "--all-nodes")
        .filter(({ Type }) => Type === "Images")
        .map(({ Node, TotalCount }) => `${Node} ${TotalCount}`);
    // The second node has the loaded and the pulled image of the tests above too.
    expect(counts()).to.deep.equal(["node1 1", "node2 4", "(all) 5"]);
    const prune = (...flags: string[]) => onNode("node1", "image", "prune", "-af", ...flags);
    expect(prune("--all-nodes", "--filter", "label=none")).to.equal("Total reclaimed space: 0B\n");
    expect(prune("--node", "node2")).to.match(/^Deleted: sha256:\w+ \(node2\)\nTotal reclaimed space: [1-9]/);
    expect(onNode("node2", "image", "prune", "-af")).to.equal("Total reclaimed space: 0B\n");
    expect(imagesOn("node2")).to.include("localhost/web:1").and.not.include("localhost/web:2");
    expect(onNode("node2", "system", "df")).to.match(/^Images +3 +2 /m);
  });
});
