import { expect } from "chai";
import { type DiskRequest, DiskResponse } from "#proto/gen/control.ts";
import { Image } from "#proto/gen/node.ts";
import { Task } from "#proto/gen/types.ts";
import type { NodeLocal } from "#tsctl/cli.ts";
import { FakeCluster, tsctl } from "#tsctl/testing/fake-cluster.ts";

const run = (line: string, local: object) =>
  tsctl(new FakeCluster(), line.split(" "), { local: local as Partial<NodeLocal> });

describe("commands about disk space", () => {
  it("system df --verbose shows what each object needs", async () => {
    const image = (name: string) => {
      const layerSizes = [
        { digest: "base", sizeBytes: 5_000 },
        { digest: name, sizeBytes: 1_000 },
      ];
      return Image.fromPartial({ digest: `sha256:${name}`, names: [`${name}:1`], sizeBytes: 6_000, layerSizes });
    };
    const container = { image: "web:1", imageDigest: "sha256:web" };
    const { out } = await run("system df -v", {
      listImages: async () => ({ images: [image("web"), image("db")] }),
      listContainers: async () => ({ tasks: [Task.fromPartial({ id: "t1", name: "box", spec: { container } })] }),
      listVolumes: async () => ({ volumes: [{ name: "data", tasks: [], sizeBytes: 3_000 }] }),
      diskUsage: async () => ({ containers: { t1: 2_000 }, buildCacheBytes: 0 }),
    });
    expect(out.replace(/ +/g, " ").split("\n")).to.include.members([
      "db 1 db N/A 6kB 5kB 1kB 0",
      "web 1 web N/A 6kB 5kB 1kB 1",
      "t1 web:1 2kB created box",
      "data 0 3kB",
      "Build cache usage: 0B",
    ]);
  });

  it("image prune sends each label that spares an image", async () => {
    const sent = [];
    const disk = async ({ prune }) => {
      sent.push(...prune.filters);
      return DiskResponse.fromPartial({});
    };
    await run("image prune -f --filter label!=a --filter label!=b", { disk });
    expect(sent).to.deep.equal([
      { key: "label!", values: ["a"] },
      { key: "label!", values: ["b"] },
    ]);
  });

  it("builder prune removes only the build cache", async () => {
    const disk = async ({ prune }: DiskRequest) => {
      expect(prune).to.include({ images: false, buildCache: true });
      return DiskResponse.fromPartial({ reclaimedBytes: 1_000 });
    };
    expect((await run("builder prune -af", { disk })).out).to.equal("Total reclaimed space: 1kB\n");
  });
});
