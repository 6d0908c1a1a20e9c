// One story: tsctl and Docker's command line agree about images, and services survive the loss of their registry.
import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { debianDocker } from "#base/testing/debian-package.ts";
import { type RegistryServer, startRegistry } from "#node-agent/storage/images/testing/registry-server.ts";
import { eventually, list, ROOT, refused, tsctl } from "#test-cluster/e2e/fixture.ts";
import { ensureImages } from "#test-cluster/harness/images/images.ts";
import { createCluster, findCluster, type TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { formCluster } from "#test-cluster/harness/namespaces/form.ts";

describe("versions of images", function () {
  this.timeout(120_000);
  let cluster: TestCluster;
  let registry: RegistryServer;
  let dir: string;
  let image: string;
  let deploy: string[];

  /** Returns the output with the warnings. */
  const run = (program: string, args: readonly string[], code = 0): string => {
    const env = { ...process.env, HOME: dir };
    const { status, stdout, stderr } = spawnSync(program, args, { env, encoding: "utf8", timeout: 100_000 });
    expect(status, stdout + stderr).to.equal(code);
    return stdout + stderr;
  };
  const dockerHost = (): string[] => ["-H", `unix://${cluster.node("node1").dir}/run/docker.sock`];
  const docker = (...args: string[]): string => run(debianDocker(), [...dockerHost(), ...args]);
  const at = (...args: string[]): string =>
    run(join(ROOT, "bin/tsctl"), ["--host", `unix:${cluster.node("node1").socket}`, ...args]);
  const load = async (node: string, image: string): Promise<void> => {
    const { images } = await ensureImages();
    tsctl(cluster.node(node), "image", "load", "-i", images.find(({ name }) => name === image)!.archive);
  };
  const running = (): string[] =>
    list(cluster, "node1", "service", "ps", "--filter", "desired-state=running", "s_app")
      .filter((task) => task.CurrentState!.startsWith("Running"))
      .map((task) => task.ID!);

  before(async () => {
    await findCluster("tswver")?.down();
    cluster = await createCluster({ name: "tswver", number: 225, nodes: 2 });
    await formCluster(cluster, 1);
    dir = mkdtempSync(join(tmpdir(), "tswarm-versions-"));
    registry = await startRegistry(dir, { netns: cluster.node("node1").netns });
    image = `${registry.host}/app:latest`;
    await load("node1", "localhost/web:1");
    at("image", "tag", "localhost/web:1", image);
    at("image", "push", image);
    at("image", "rm", image, "localhost/web:1");
    const ports = [{ target: 80, published: 8080, mode: "host" }];
    const settings = { placement: { constraints: ["node.hostname==node1"] }, update_config: { monitor: "200ms" } };
    const app = { image, ports, stop_grace_period: "1s", deploy: settings };
    writeFileSync(join(dir, "app.yaml"), JSON.stringify({ version: "3.8", services: { app } }));
    deploy = ["stack", "deploy", "-c", join(dir, "app.yaml"), "s"];
  });
  after(async () => {
    registry?.close();
    rmSync(dir, { recursive: true, force: true });
    await cluster?.down();
  });

  it("a later push wins over what a manager has under the name, but not in an update of other settings", async () => {
    const name = `${registry.host}/later:1`;
    const digest = (): string => JSON.parse(at("service", "inspect", "later"))[0].spec.task.container.imageDigest;
    await load("node1", "localhost/busybox:1");
    at("image", "tag", "localhost/busybox:1", name);
    at("service", "create", "-d", "--name", "later", "--replicas", "0", "--no-resolve-image", name);
    const loaded = digest();
    expect(loaded).to.match(/^sha256:/);
    const { images } = await ensureImages();
    const { archive } = images.find((each) => each.name === "localhost/web:1")!;
    const copy = ["skopeo", "copy", "-q", "--dest-tls-verify=false", `docker-archive:${archive}`, `docker://${name}`];
    run("ip", ["netns", "exec", cluster.node("node1").netns, ...copy]);
    docker("service", "update", "-d", "--env-add", "A=1", "later");
    expect(digest()).to.equal(loaded);
    docker("service", "update", "-d", "--image", name, "later");
    expect(digest()).not.to.equal(loaded);
    at("image", "rm", name, "localhost/busybox:1");
  });

  it("a deployment fails while the registry is away, unless it asks only for changed images", async () => {
    docker(...deploy);
    await eventually("the task runs", 60_000, () => running().length === 1);
    const tasks = running();
    at("service", "create", "-d", "--name", "idle", "--replicas", "0", image);
    const [ofDocker, ofTsctl] = JSON.parse(docker("service", "inspect", "s_app", "idle"));
    expect(at("service", "inspect", "idle")).to.contain(ofDocker.Spec.TaskTemplate.ContainerSpec.Image.split("@")[1]);
    expect(ofTsctl.Spec.TaskTemplate.Placement?.Platforms).to.deep.equal(
      ofDocker.Spec.TaskTemplate.Placement.Platforms,
    );
    expect(ofTsctl.Spec.TaskTemplate.Placement.Platforms).to.have.length(1);
    registry.close();
    const update = ["service", "update", "-d", "--image", image, "s_app"];
    for (const args of [deploy, update]) {
      expect(run(debianDocker(), [...dockerHost(), ...args], 1)).to.contain("--resolve-image changed");
      expect(refused(cluster, "node1", ...args)).to.contain("--resolve-image changed");
    }
    docker(...deploy, "--resolve-image", "changed");
    at(...deploy, "--resolve-image", "changed");
    docker("service", "update", "-d", "--label-add", "a=b", "s_app");
    expect(running()).to.deep.equal(tasks);
  });

  it("an update to an image that can't be pulled leaves the task running", () => {
    const tasks = running();
    const update = ["service", "update", "--no-resolve-image", "--image", `${registry.host}/app:2`, "s_app"];
    expect(refused(cluster, "node1", ...update)).to.contain("node1 can't get the image");
    expect(running()).to.deep.equal(tasks).and.have.length(1);
  });

  it("an update gets its image from another node", async () => {
    const tasks = running();
    await load("node2", "localhost/web:2");
    await eventually("the image is known", 30_000, () =>
      at("service", "update", "--image", "localhost/web:2", "s_app"),
    );
    expect(running()).to.have.length(1).and.not.deep.equal(tasks);
  });

  it("docker run gets its image from another node", async () => {
    await load("node2", "localhost/busybox:1");
    const echo = (): string => docker("run", "--rm", "localhost/busybox:1", "echo", "hello");
    expect(await eventually("the image is known", 15_000, echo)).to.contain("hello");
  });
});
