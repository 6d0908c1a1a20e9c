import { expect } from "chai";
import { fieldError, type TswarmError } from "#base/errors.ts";
import { fakeControl } from "#client/testing/fake-control.ts";
import {
  type CreateVolumeRequest,
  type ListVolumesRequest,
  NodeChoice,
  type RemoveVolumeRequest,
  Volume,
} from "#proto/gen/control.ts";
import { FakeCluster, type FakeOptions, tsctl } from "#tsctl/testing/fake-cluster.ts";

const anonymous = { "com.docker.volume.anonymous": "" };
const volumes = [
  { name: "db", hostname: "node-2", nodeId: "n2", tasks: ["db.1", "backup.1"], sizeBytes: 12_340_000 },
  { name: "db", hostname: "node-1", nodeId: "n1", sizeBytes: 5_000 },
  { name: "0f", hostname: "node-1", nodeId: "n1", sizeBytes: 1_000, labels: anonymous },
  { name: "1f", hostname: "node-1", nodeId: "n1", sizeBytes: 1_000, labels: anonymous },
].map((volume) => Volume.fromPartial({ mountpoint: "/path", ...volume }));

describe("tsctl volume", () => {
  let created: CreateVolumeRequest[];
  let removed: RemoveVolumeRequest[];
  let filesError: TswarmError;
  beforeEach(() => {
    filesError = fieldError("invalid", "archive", "it is damaged", "Copy it again");
    created = [];
    removed = [];
  });
  const run = (line: string, more: FakeOptions = {}) => {
    const control = fakeControl({
      listVolumes: async ({ filters }: ListVolumesRequest) => ({
        volumes: filters.some(({ key }) => key === "dangling") ? volumes.filter((v) => v.tasks.length === 0) : volumes,
        warnings: ["node node-3 is not connected"],
      }),
      createVolume: async (request: CreateVolumeRequest) => {
        created.push(request);
        return { volume: { name: request.name || "generated", nodeId: request.node } };
      },
      // biome-ignore lint/correctness/useYield: it fails before the first answer
      files: async function* () {
        throw filesError;
      },
      removeVolume: async (request: RemoveVolumeRequest) => {
        if (request.name === "1f") throw fieldError("conflict", "volume", "in use", "Wait");
        if (request.name === "none") throw fieldError("not_found", "volume", "there is no volume none", "See");
        removed.push(request);
      },
    });
    return tsctl(new FakeCluster(), ["volume", ...line.split(" ")], { control, ...more });
  };

  it("ls shows the node and the tasks of each volume, and the size on request", async () => {
    const { out, err } = await run("ls --size");
    expect(out.split("\n").map((line) => line.trimEnd())).to.deep.equal([
      "DRIVER    VOLUME NAME   NODE      TASKS           SIZE",
      "local     0f            node-1                    1kB",
      "local     1f            node-1                    1kB",
      "local     db            node-1                    5kB",
      "local     db            node-2    db.1,backup.1   12.3MB",
      "",
    ]);
    expect(err).to.equal("warning: node node-3 is not connected\n");
    expect((await run("ls -q")).out).to.equal("0f\n1f\ndb\n");
  });

  it("inspect knows Docker's fields", async () => {
    const { out } = await run("inspect db --format {{.Hostname}}:{{.Driver}}:{{.Scope}}:{{.Options|json}}");
    expect(out).to.equal("node-2:local:local:{}\nnode-1:local:local:{}\n");
  });

  it("inspect shows the volume of each node", async () => {
    expect((await run("inspect db --format {{.Hostname}}:{{.Mountpoint}}")).out).to.equal(
      "node-2:/path\nnode-1:/path\n",
    );
    expect((await run("inspect none")).err).to.contain("there is no volume none");
  });

  it("create prefers the connected node unless another one is chosen", async () => {
    for (const node of ["", " --node node-3"]) await run(`create -o type=nfs --label a=b data${node}`);
    const request = { name: "data", driverOpts: { type: "nfs" }, labels: { a: "b" } };
    expect(created).to.deep.equal([
      { ...request, node: new FakeCluster().nodes[0]!.id, nodeChoice: NodeChoice.NODE_PREFERRED },
      { ...request, node: "node-3" },
    ]);
    expect((await run("create")).out).to.equal("generated\n");
    expect((await run("create -d rexray x")).err).to.contain('--driver: there is no volume driver "rexray"');
  });

  it("restore leaves no new volume if it fails, and never deletes an existing one", async () => {
    for (const name of ["new", "db"])
      expect(await run(`restore --node n2 -i file ${name}`, { files: { file: "x" } })).to.deep.equal({
        out: "",
        err: "tsctl: archive: it is damaged. Copy it again.\n",
        code: 1,
      });
    expect(removed).to.deep.equal([{ name: "new", node: "n2" }]);
  });

  it("restore warns before it overwrites the files of a running task", async () => {
    const { err } = await run("restore --force --node n2 -i file db", { files: { file: "x" } });
    expect(err).to.include("warning: db.1, backup.1 may use these files while they are overwritten");
  });

  it("restore never deletes a volume that somebody else has filled at the same time", async () => {
    filesError = fieldError("conflict", "volume", "new is not empty", "Use --force");
    expect((await run("restore --node n2 -i file new", { files: { file: "x" } })).code).to.equal(1);
    expect(removed).to.deep.equal([]);
  });

  it("clone names the flag that chooses its source", async () => {
    expect((await run("clone --node n2 db new")).err).to.include("node-2, node-1. Choose one with --from");
    expect((await run("clone --from n1 --node n2 db new")).err).to.include(filesError.message);
  });

  it("rm deletes a volume on all nodes or on one", async () => {
    const { out, code } = await run("rm db none");
    expect([out, code]).to.deep.equal(["db\n", 1]);
    expect((await run("rm --force --node n2 db none")).code).to.equal(0);
    expect(removed).to.deep.equal([
      { name: "db", node: "" },
      { name: "db", node: "n2", force: true },
    ]);
  });

  it("prune deletes unused anonymous volumes, and those with a name only with --all", async () => {
    expect((await run("prune", { input: "n\n" })).code).to.equal(1);
    expect(removed).to.deep.equal([]);
    expect((await run("prune", { input: "y\n" })).out).to.equal(
      "Deleted Volumes:\n0f (node-1)\n\nTotal reclaimed space: 1kB\n",
    );
    expect((await run("prune --all --force")).out).to.contain("db (node-1)\n0f (node-1)\n\nTotal reclaimed space: 6kB");
  });
});
