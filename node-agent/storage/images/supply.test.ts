import { expect } from "chai";
import { fieldError, TswarmError } from "#base/errors.ts";
import { silentLogger } from "#base/log.ts";
import { ContainerSpec, type DeepPartial, PullPolicy } from "#proto/gen/types.ts";
import type { ImageStore } from "./store.ts";
import { createImageSupply } from "./supply.ts";

const DIGEST = `sha256:${"a".repeat(64)}`;

describe("images for tasks", () => {
  /** What was done: images that were loaded, pulled and named. */
  let done: string[];
  beforeEach(() => {
    done = [];
  });

  /**
   * `holder`: the image that has the name on this node. `isPulled`: where the other node has the image from. `restored`:
   * whether this node can restore the image.
   */
  const supply = async (
    container: DeepPartial<ContainerSpec>,
    {
      hasNode = true,
      isPulled = false,
      holder = undefined as { pulled: string[] } | undefined,
      restored = async () => false,
    } = {},
  ): Promise<string> => {
    const images = {
      blobs: () => ["sha256:base"],
      resolve: () => holder,
      restore: restored,
      setOrigin: async () => {},
      tag: async (_: string, name: string) => void done.push(`name ${name}`),
      load: async (source: AsyncIterable<Uint8Array>, { digest }: { digest: string }) => {
        for await (const _ of source);
        done.push(`load ${digest.slice(0, 8)}`);
      },
    } as unknown as ImageStore;
    const get = createImageSupply({
      images,
      logger: silentLogger,
      async *fetch({ present }) {
        if (!hasNode) throw new TswarmError("not_found", "no other node has the image");
        expect(present).to.deep.equal(["sha256:base"]);
        yield { data: Buffer.from("x"), isPulled };
      },
      registry: {
        async pull(image, digest) {
          done.push(`pull ${image} ${digest.slice(0, 8)}`);
          throw fieldError("forbidden", "image", "denied", "Log in");
        },
      },
    });
    const spec = ContainerSpec.fromPartial(container);
    return get(spec, undefined, new AbortController().signal).then(
      () => "",
      (error) => error.message,
    );
  };

  it("come from another node, with the name that the service uses", async () => {
    expect(await supply({ image: "web", imageDigest: DIGEST })).to.equal("");
    expect(await supply({ image: "aaaaaa", imageDigest: DIGEST })).to.equal("");
    expect(done).to.deep.equal(["load sha256:a", "name web:latest", "load sha256:a"]);
  });

  it("tell every task that waits for them where they come from, and how much has arrived", async () => {
    const more = Promise.withResolvers<void>();
    const get = createImageSupply({
      images: {
        blobs: () => [],
        restore: async () => false,
        load: (source: AsyncIterable<Uint8Array>) => Array.fromAsync(source),
      } as unknown as ImageStore,
      logger: silentLogger,
      async *fetch() {
        yield { data: Buffer.from("abc"), isPulled: false, sender: "node2" };
        await more.promise;
        throw new TswarmError("unavailable", "cut");
      },
      registry: {
        async pull(_image, _digest, options) {
          options!.onProgress!(DIGEST, 5, { source: "mirror.test", receivedBytes: 5, totalBytes: 9 });
          return {} as never;
        },
      },
    });
    const follow = async (): Promise<string[]> => {
      const seen: string[] = [];
      const spec = ContainerSpec.fromPartial({ image: "reg.test/web:1", imageDigest: DIGEST });
      await get(spec, undefined, new AbortController().signal, (p) => seen.push(`${p.source} ${p.receivedBytes}`));
      return seen;
    };
    const first = follow();
    await new Promise(setImmediate);
    const second = follow();
    await new Promise(setImmediate);
    more.resolve();
    expect(await first).to.include.members(["node2 3", "mirror.test 5"]);
    expect(await second).to.deep.equal(["node2 3", "reg.test 0", "mirror.test 5"]);
  });

  it("are restored on this node if possible", async () => {
    const container = { image: "web:1", imageDigest: DIGEST };
    expect(await supply(container, { restored: async () => true })).to.equal("");
    expect(done).to.deep.equal([]);
    await supply(container, { restored: () => Promise.reject(new TswarmError("invalid", "a blob is damaged")) });
    expect(done[0]).to.equal("load sha256:a");
  });

  it("take a name from an older version of a pulled image, but not from a loaded one", async () => {
    const container = { image: "web:1", imageDigest: DIGEST };
    await supply(container, { isPulled: true, holder: { pulled: [] } });
    await supply(container, { isPulled: false, holder: { pulled: ["web:1"] } });
    expect(done).to.deep.equal(["load sha256:a", "load sha256:a"]);
    await supply(container, { isPulled: true, holder: { pulled: ["web:1"] } });
    expect(done.at(-1)).to.equal("name web:1");
  });

  it("come from the registry if no node has them, or if they are not pinned", async () => {
    expect(await supply({ image: "web:1", imageDigest: DIGEST }, { hasNode: false })).to.equal(
      "image: denied. Log in. Other nodes: no other node has the image",
    );
    expect(await supply({ image: "web:1" })).to.equal("image: denied. Log in.");
    expect(done).to.deep.equal(["pull web:1 sha256:a", "pull web:1 "]);
  });

  it("never come from a registry if they are local, or if the pull policy says so", async () => {
    const never = { image: "web:1", imageDigest: DIGEST, pullPolicy: PullPolicy.PULL_NEVER };
    for (const container of [never, { image: "localhost/web:1", imageDigest: DIGEST }])
      expect(await supply(container, { hasNode: false })).to.match(/no other node has sent it .*tsctl image load/);
    expect(done).to.deep.equal([]);
  });
});
