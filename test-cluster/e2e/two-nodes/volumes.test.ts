// Tests volumes and log drivers with real containers on two hosts.
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { allOf, eventually, list, refused, tsctl } from "#test-cluster/e2e/fixture.ts";
import { sharedCluster } from "#test-cluster/e2e/shared-cluster.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

const STACK = `
services:
  writer:
    image: localhost/tools:1
    command: sh -c 'mkdir -p /data/sub && echo kept > /data/sub/file && df -k /cache && sleep infinity'
    volumes: [data:/data, cache:/cache]
    deploy: { placement: { constraints: [node.hostname==node2] } }
  reader:
    image: localhost/tools:1
    command: sh -c 'cat /data/sub/file && touch /data/new 2>&1; sleep infinity'
    volumes_from: [writer:ro]
volumes:
  data: { labels: { tier: db } }
  cache: { driver_opts: { type: tmpfs, device: tmpfs, o: size=3m } }
`;

describe("volumes", () => {
  let cluster: TestCluster;
  let dir: string;
  const at = (...args: string[]) => tsctl(cluster.node("node1"), ...args);
  const run = (...args: string[]) => at("run", "--rm", ...args);
  const volumes = () => list(cluster, "node1", "volume", "ls").map(({ Name, Node, Tasks }) => [Name, Node, Tasks]);

  before(async () => {
    dir = mkdtempSync(join(tmpdir(), "tswarm-stack-"));
    cluster = await sharedCluster(2);
  });
  after(() => {
    rmSync(dir, { recursive: true, force: true });
  });

  it("keep the files of a stack on its node, and are removed by their label", async () => {
    writeFileSync(join(dir, "stack.yaml"), STACK);
    at("stack", "deploy", "-d", "-c", join(dir, "stack.yaml"), "shop");
    await eventually("the output", 20_000, () => /tmpfs +3072 /.test(at("service", "logs", "shop_writer")));
    // The other service runs on the same node, and can only read.
    const readerLog = () => at("service", "logs", "--raw", "shop_reader");
    await eventually("the output of the reader", 20_000, () => readerLog().includes("Read-only file system"));
    expect(readerLog()).to.contain("kept\n");
    expect(volumes()).to.deep.equal([
      ["shop_cache", "node2", "shop_writer.1,shop_reader.1"],
      ["shop_data", "node2", "shop_writer.1,shop_reader.1"],
    ]);
    expect(refused(cluster, "node1", "volume", "rm", "shop_data")).to.contain("shop_data is in use by shop_");
    at("stack", "rm", "shop");
    await eventually("the volumes are unused", 20_000, () => allOf(volumes(), ([, , tasks]) => tasks === ""));

    // A container runs where the data is, also if it uses only a part.
    const mount = "source=shop_data,target=/d,volume-subpath=sub";
    expect(run("--node", "node2", "--mount", mount, "localhost/tools:1", "cat", "/d/file")).to.equal("kept\n");
    at("volume", "create", "--node", "node1", "other");
    at("volume", "prune", "--all", "--force", "--filter", "label=com.docker.stack.namespace=shop");
    expect(volumes()).to.deep.equal([["other", "node1", ""]]);
  });

  it("may be images, which nodes get as those of containers, and keep while they are mounted", async () => {
    writeFileSync(join(dir, "page"), "of the image\n");
    execFileSync("tar", ["-C", dir, "-cf", join(dir, "files.tar"), "page"]);
    const image = "localhost/files:1";
    at("image", "import", join(dir, "files.tar"), image);
    const onNode2 = ["--constraint", "node.hostname==node2", "--mount", `type=image,source=${image},target=/files`];
    const script = "cat /files/page; touch /files/new 2>&1; sleep infinity";
    at("service", "create", "--name", "site", ...onNode2, "localhost/tools:1", "sh", "-c", script);
    const log = () => at("service", "logs", "--raw", "site");
    await eventually("the output", 20_000, () => log().includes("Read-only file system"));
    expect(log()).to.match(/^of the image\n/);

    const mounted = () => {
      const path = `/proc/${cluster.agentPid("node2")}/mountinfo`;
      return cluster.onHost("node2", "cat", path).includes("/rootfs/images/0/merged ");
    };
    expect(mounted()).to.equal(true);
    expect(refused(cluster, "node2", "image", "rm", image)).to.contain("a container on this node uses the image");
    cluster.onHost("node2", "kill", "-9", String(cluster.agentPid("node2")));
    await eventually("the agent has ended", 5_000, () => cluster.agentPid("node2") === 0);
    await cluster.startAgent("node2");
    await eventually("exec works", 20_000, () => at("exec", "site.1", "cat", "/files/page") === "of the image\n");
    at("service", "rm", "site");
    await eventually("the image is unmounted", 20_000, () => !mounted());
    tsctl(cluster.node("node2"), "image", "rm", image);

    const missing = (...mount: string[]) =>
      refused(
        cluster,
        "node1",
        "run",
        "--rm",
        "--mount",
        ["type=image,target=/x", ...mount].join(),
        "localhost/tools:1",
      );
    expect(missing("source=localhost/none:1")).to.contain("--mount: no node has the image localhost/none:1");
    expect(missing(`source=${image}`, "image-subpath=none")).to.contain(`subpath: image ${image} has no none`);
    expect(missing(`source=${image}`, "image-subpath=../x")).to.contain("--mount: ../x may lead out");
  });

  it("return to their slots after the service was removed, and are not shared by chance", async () => {
    const script = "[ -f /d/id ] || echo $SLOT >/d/id; exec sleep 999";
    const create = (...flags: string[]) =>
      at(
        "service",
        "create",
        "-d",
        "--name",
        "own",
        "-e",
        "SLOT={{.Task.Slot}}",
        "--mount",
        "source=own,target=/d",
        ...flags,
        "localhost/tools:1",
        "sh",
        "-c",
        script,
      );
    const idOf = (slot: number) =>
      eventually("the replica", 20_000, () => at("exec", `own.${slot}`, "cat", "/d/id").trim() || undefined);
    const copies = () => list(cluster, "node1", "volume", "ls", "--filter", "name=own");
    const remove = async () => {
      at("service", "rm", "own");
      await eventually("unused volumes", 20_000, () => allOf(copies(), ({ Tasks }) => Tasks === ""));
    };
    expect(() => create("--replicas", "2")).to.throw("--replicas-max-per-node 1");
    create("--replicas", "2", "--replicas-max-per-node", "1");
    expect([await idOf(1), await idOf(2)]).to.deep.equal(["1", "2"]);
    await remove();
    expect(copies().map(({ Owners }) => Owners)).to.have.members(["own.1", "own.2"]);
    create("--replicas", "2", "--replicas-max-per-node", "1");
    expect([await idOf(1), await idOf(2)]).to.deep.equal(["1", "2"]);
    await remove();
    at("volume", "rm", "own");
  });

  it("can't be mounted without the device, and the task says why", () => {
    const mount = "source=bad,target=/d,volume-opt=type=ext4,volume-opt=device=/dev/none";
    expect(refused(cluster, "node1", "run", "--rm", "--mount", mount, "localhost/tools:1", "true")).to.match(
      /failed to mount \/dev\/none \(ext4\): (special device \/dev\/none does not exist|.*Can't lookup blockdev)/,
    );
  });

  it("logs of the driver none are empty, and the command says why", () => {
    const name = at("run", "-d", "--log-driver", "none", "--name", "quiet", "localhost/tools:1", "echo", "x").trim();
    expect(refused(cluster, "node1", "logs", name)).to.contain("its log driver is none");
    expect(refused(cluster, "node1", "run", "--log-driver", "loki", "localhost/tools:1")).to.contain(
      '--log-driver: there is no log driver "loki"',
    );
  });
});
