import { expect } from "chai";
import { type ErrorCode, TswarmError } from "#base/errors.ts";
import { silentLogger } from "#base/log.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { createImageGc } from "#node-agent/reports/usage/image-gc.ts";
import type { ImageUse } from "#node-agent/storage/images/store.ts";
import { Task } from "#proto/gen/types.ts";

const MINUTE = 60_000;

/** A node whose disk has 100 bytes. Each image takes 3 of them, and 3% of the inodes. */
const startNode = (usedPercent: number, resource: "space" | "inodes" = "space") => {
  const clock = createManualClock(1_000 * MINUTE);
  const stored = new Map<string, ImageUse>();
  const node = {
    removed: [] as string[],
    tasks: [] as Task[],
    needed: [] as string[],
    keptElsewhere: [] as string[],
    registryErrors: new Map<string, ErrorCode>(),
    registryRequests: 0,
    hasLeader: true,
    isBuilding: false,
    cacheBytes: 0,
    isTransferring: false,
    showsFreedSpace: true,
    whileAskingRegistry: (): void => {},
    pass: clock.pass,
    add(name: string, unusedMinutes: number, more: Partial<ImageUse> = {}): void {
      const sources = [`r.example/${name}`];
      const usedAt = clock.now() - unusedMinutes * MINUTE;
      stored.set(name, { digest: name, names: [`${name}:1`], indexDigests: [], usedAt, sources, ...more });
    },
  };
  const gc = createImageGc({
    config: { highPercent: 85, lowPercent: 80, minAgeMs: 2 * MINUTE },
    images: {
      uses: () => [...stored.values()],
      markUsed: () => {},
      isBusy: () => node.isTransferring,
      async removeIf(digest, mayRemove) {
        if (digest === "stubborn") throw new Error("EIO");
        if (!mayRemove(stored.get(digest)!)) return undefined;
        stored.delete(digest);
        node.removed.push(digest);
        return 3;
      },
    },
    registry: {
      async resolve(image) {
        node.registryRequests++;
        node.whileAskingRegistry();
        const code = node.registryErrors.get(image);
        if (code !== undefined) throw new TswarmError(code, image);
        return image;
      },
    },
    buildCache: { isInUse: () => node.isBuilding, free: async (bytes) => Math.min(bytes, node.cacheBytes) },
    tasks: () => node.tasks,
    async askLeader() {
      if (!node.hasLeader) throw new TswarmError("unavailable", "no leader");
      return { digests: [...node.needed], keptElsewhere: [...node.keptElsewhere] };
    },
    async readSpace() {
      const percent = usedPercent - (node.showsFreedSpace ? 3 * node.removed.length : 0);
      const [spacePercent, inodePercent] = resource === "space" ? [percent, 0] : [0, percent];
      return { spacePercent, inodePercent, capacityBytes: 100, freeBytes: 1, freeInodes: 1 };
    },
    clock,
    logger: silentLogger,
  });
  void gc.run(new AbortController().signal);
  return node;
};

const taskWith = (container: object): Task => Task.fromPartial({ spec: { container } });

describe("removing unused images", () => {
  for (const resource of ["space", "inodes"] as const)
    it(`begins with the least recently used one, and stops at the low threshold of ${resource}`, async () => {
      const node = startNode(86, resource);
      for (const minutes of [10, 40, 20, 30]) node.add(`i${minutes}`, minutes);
      await node.pass(10 * MINUTE);
      expect(node.removed).to.deep.equal(["i40", "i30"]);
    });

  it("does nothing below the high threshold", async () => {
    const node = startNode(84);
    node.add("old", 500);
    await node.pass(10 * MINUTE);
    expect(node.removed).to.deep.equal([]);
  });

  it("does not remove too much if the filesystem shows free space late", async () => {
    const node = startNode(86);
    node.showsFreedSpace = false;
    for (const minutes of [10, 40, 20, 30]) node.add(`i${minutes}`, minutes);
    await node.pass(20_000);
    expect(node.removed).to.deep.equal(["i40", "i30"]);
  });

  it("keeps what services and containers need, and what was used just now", async () => {
    const node = startNode(100);
    for (const name of ["service", "pinned", "named", "mounted", "stubborn"]) node.add(name, 60);
    node.add("listed", 60, { indexDigests: ["index"] });
    node.add("fresh", 0);
    node.add("unused", 5);
    node.needed = ["service", "index"];
    node.tasks = [
      taskWith({ image: "other", imageDigest: "pinned", mounts: [{ type: "image", imageDigest: "mounted" }] }),
      taskWith({ image: "docker.io/library/named:1" }),
    ];
    await node.pass(MINUTE);
    expect(node.removed).to.deep.equal(["unused"]);
  });

  it("only removes what a registry or another node has", async () => {
    const node = startNode(100);
    node.add("built", 90, { sources: [] });
    node.add("copied", 80, { sources: [] });
    node.add("deleted", 70);
    node.add("refused", 60);
    node.add("offline", 40, { sources: ["down.example/web"] });
    node.keptElsewhere = ["copied"];
    node.registryErrors.set("r.example/deleted", "not_found").set("down.example/web", "unavailable");
    node.registryErrors.set("r.example/refused", "forbidden");
    await node.pass(50_000);
    expect(node.removed).to.deep.equal(["copied"]);
    expect(node.registryRequests).to.equal(3);
  });

  it("keeps all images if the cache of builds frees enough", async () => {
    const node = startNode(100);
    node.add("old", 60);
    node.cacheBytes = Number.POSITIVE_INFINITY;
    await node.pass(5 * MINUTE);
    expect(node.removed).to.deep.equal([]);
  });

  for (const [what, obstacle, isSet] of [
    ["no leader answers", "hasLeader", false],
    ["a build runs", "isBuilding", true],
    ["an image is transferred", "isTransferring", true],
  ] as const)
    it(`waits while ${what}`, async () => {
      const node = startNode(100);
      node.add("old", 60);
      node[obstacle] = isSet;
      await node.pass(5 * MINUTE);
      expect(node.removed).to.deep.equal([]);
      node[obstacle] = !isSet;
      await node.pass(3 * MINUTE);
      expect(node.removed).to.deep.equal(["old"]);
    });

  type Node = ReturnType<typeof startNode>;
  for (const [what, change] of Object.entries<(node: Node) => unknown>({
    "a service is created": (node) => node.needed.push("old"),
    "a task is assigned": (node) => node.tasks.push(taskWith({ imageDigest: "old" })),
    "the image is used": (node) => node.add("old", 0),
    "a pull begins": (node) => Object.assign(node, { isTransferring: true }),
  }))
    it(`keeps an image if ${what} at the last moment`, async () => {
      const node = startNode(100);
      node.add("old", 60);
      node.whileAskingRegistry = () => void change(node);
      await node.pass(MINUTE);
      expect([node.registryRequests, node.removed]).to.deep.equal([1, []]);
    });
});
