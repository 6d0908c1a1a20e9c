import { expect } from "chai";
import { fieldError } from "#base/errors.ts";
import { fakeControl } from "#client/testing/fake-control.ts";
import type { RunContainerRequest } from "#proto/gen/control.ts";
import { Task, TaskState } from "#proto/gen/types.ts";
import { portKey } from "#specs/network/exposed-ports.ts";
import type { NodeLocal } from "#tsctl/cli.ts";
import { FakeCluster, type FakeOptions, tsctl } from "#tsctl/testing/fake-cluster.ts";

const ID = "box-0123456789abcdefghijk";

/** Runs `tsctl create`, and returns the request and what was printed. */
const create = async (line: string, options: FakeOptions = {}) => {
  const cluster = new FakeCluster();
  const sent: RunContainerRequest[] = [];
  const control = fakeControl({
    runContainer: async (request: RunContainerRequest) => {
      sent.push(request);
      return { task: Task.fromPartial({ id: ID }), warnings: [] };
    },
    ...options.control,
  });
  const ran = await tsctl(cluster, ["create", ...line.split(" ")], { ...options, control });
  return { ...ran, cluster, request: sent[0] };
};

describe("flags of tsctl run and create that refer to something", () => {
  it("--label-file adds labels, and --label replaces them", async () => {
    const files = { labels: "# of the team\na=1\nb=2\nc\n" };
    const { request } = await create("--label-file labels --label b=3 image", { files });
    expect(request!.spec!.container!.labels).to.deep.equal({ a: "1", b: "3", c: "" });
    expect((await create("--label-file none image")).err).to.contain("--label-file: can't read none");
  });

  it("--security-opt reads a seccomp profile", async () => {
    const files = { "own.json": '{\n  "defaultAction": "SCMP_ACT_LOG"\n}\n' };
    const { request } = await create("--security-opt seccomp=own.json --security-opt seccomp=builtin image", { files });
    const profile = 'seccomp={ "defaultAction": "SCMP_ACT_LOG" }';
    expect(request!.spec!.container!.securityOpts).to.deep.equal([profile, "seccomp=builtin"]);
  });

  describe("--cidfile", () => {
    it("gets the id without a line feed", async () => {
      const saved = new Map<string, Uint8Array>();
      await create("--cidfile /nowhere/id image", { saved });
      expect(Buffer.from(saved.get("/nowhere/id")!).toString()).to.equal(ID);
    });

    it("does not remain if there is no container", async () => {
      const saved = new Map<string, Uint8Array>();
      const runContainer = async () => {
        throw fieldError("not_found", "image", "there is none", "Pull it");
      };
      const { code } = await create("--cidfile /nowhere/id image", { saved, control: { runContainer } });
      expect([code, saved.size]).to.deep.equal([1, 0]);
    });

    it("must not exist", async () => {
      const { err, request } = await create(`--cidfile ${import.meta.filename} image`);
      expect(err).to.match(/^tsctl: --cidfile: .* exists already/);
      expect(request).to.equal(undefined);
    });
  });

  /** A node that has the image for amd64, and can pull others. */
  const nodeWithImage = () => {
    const pulled: string[] = [];
    const local = {
      info: async () => ({ nodeId: "n1" }),
      inspectImage: async ({ platform }: { platform: string }) => {
        if (!["", "linux/amd64", ...pulled].includes(platform))
          throw fieldError("not_found", "ref", `it is not for ${platform}`, "Pull it");
        return { digest: `sha256:${platform}`, config: '{"config": {"ExposedPorts": {"80/tcp": {}, "443/tcp": {}}}}' };
      },
      async *pullImage({ platform }: { platform: string }) {
        pulled.push(platform);
        yield {};
      },
    } as unknown as Partial<NodeLocal>;
    return { local, pulled };
  };

  it("--publish-all publishes what the image and --expose declare, and nothing twice", async () => {
    const { local } = nodeWithImage();
    const { request } = await create("-P --expose 53/udp -p 8080:80 image", { local });
    expect(request!.ports.map((port) => [portKey(port), port.published])).to.deep.equal([
      ["80/tcp", 8080],
      ["443/tcp", 0],
      ["53/udp", 0],
    ]);
    expect(request!.spec!.container!.exposedPorts).to.deep.equal(["53/udp"]);
    expect((await create("--expose web image")).request!.spec!.container!.exposedPorts).to.deep.equal(["web"]);
  });

  it("--platform selects an image, which is pulled if the node lacks it", async () => {
    const { local, pulled } = nodeWithImage();
    const digestFor = async (platform: string) =>
      (await create(`--platform ${platform} image`, { local })).request!.spec!.container!.imageDigest;
    expect([await digestFor("linux/amd64"), pulled]).to.deep.equal(["sha256:linux/amd64", []]);
    expect([await digestFor("linux/arm64"), pulled]).to.deep.equal(["sha256:linux/arm64", ["linux/arm64"]]);
    expect((await create("--pull never --platform linux/s390x image", { local })).err).to.contain("linux/s390x");
  });

  it("--volumes-from runs the container where the volumes are", async () => {
    const mounts = [{ type: "volume", source: "data", target: "/data" }];
    const getTask = async () => ({
      task: Task.fromPartial({ id: "db", name: "db", nodeId: "n7", spec: { container: { mounts } } }),
    });
    const control = fakeControl({ getTask });
    const { request } = await create("--volumes-from db:ro -v logs:/log image", { control });
    expect(request!.node).to.equal("n7");
    expect(request!.spec!.container!.mounts.map((mount) => [mount.source, mount.readOnly])).to.deep.equal([
      ["logs", false],
      ["data", true],
    ]);
    const elsewhere = await create("--volumes-from db --node node-2 image", { control });
    expect(elsewhere.err).to.contain("--volumes-from: db is not on node-2. Leave out --node.");
  });

  it("--network, --pid and --ipc with container:NAME run the container on the node of that one", async () => {
    const getTask = async ({ ref }: { ref: string }) => ({
      task: Task.fromPartial({ name: ref, nodeId: `of-${ref}` }),
    });
    const control = fakeControl({ getTask });
    for (const flag of ["--network", "--pid", "--ipc"])
      expect((await create(`${flag} container:web.1 image`, { control })).request!.node).to.equal("of-web.1");
    const { err } = await create("--network container:a --pid container:b image", { control });
    expect(err).to.contain("--pid: a and b are on different nodes");
  });

  it("--link on the default network passes variables on, and is only an alias on others", async () => {
    const { local } = nodeWithImage();
    const task = Task.fromPartial({
      name: "db",
      nodeId: "n7",
      spec: { container: {} },
      status: { state: TaskState.TASK_RUNNING },
    });
    const control = fakeControl({ getTask: async () => ({ task }) });
    const linked = async (flags: string) => {
      const { node, spec } = (await create(`${flags} image`, { local, control })).request!;
      return [node, spec!.networks[0]!.links];
    };
    expect(await linked("--link db:sql")).to.deep.equal(["n7", { sql: "db" }]);
    expect(await linked("--link db:sql --network a --network b")).to.deep.equal(["n1", { sql: "db" }]);
  });

  it("--link-local-ip adds addresses on the network", async () => {
    const { request } = await create("--link-local-ip 169.254.1.1 --link-local-ip 169.254.1.2 image");
    expect(request!.spec!.networks[0]!.linkLocal).to.deep.equal(["169.254.1.1", "169.254.1.2"]);
  });

  it("--cpu-quota, --domainname, -c and -h become settings", async () => {
    const { request } = await create("-q --cpu-quota 25000 --cpu-period 50000 --domainname lan -c 512 -h box image");
    const { limits, container } = request!.spec!;
    expect(limits!.nanoCpus).to.equal(0.5e9);
    expect(container).to.deep.include({ sysctls: { "kernel.domainname": "lan" }, cpuShares: 512, hostname: "box" });
    expect((await create("--cpu-quota 1000 --cpus 1 image")).err).to.contain("--cpu-quota: it contradicts --cpus");
  });

  it("flags without an effect are refused, unless they ask for the usual", async () => {
    expect((await create("--runtime runc --userns host image")).code).to.equal(0);
    const { err } = await create("--runtime kata image");
    expect(err).to.equal("tsctl: --runtime: all containers run with crun. Leave it out.\n");
  });

  it("--attach is refused with an unknown stream, and with --detach", async () => {
    const refused = async (...line: string[]) => (await tsctl(undefined, ["run", ...line, "image"])).err;
    expect(await refused("-a", "output")).to.contain('--attach: there is no stream "output"');
    expect(await refused("-a", "stdout", "-d")).to.contain("--attach: it contradicts --detach");
  });
});
