// The image store of a simulated host. An image is only its digest, so that is all that a transfer carries.
import { createHash } from "node:crypto";
import { TswarmError } from "#base/errors.ts";
import type { PostponedTags } from "#node-agent/storage/images/reports/postponed-tags.ts";
import type { ImageStore, ResolvedImage } from "#node-agent/storage/images/store.ts";
import type { ImageRemoval } from "#proto/gen/dispatcher.ts";
import { NodeImage } from "#proto/gen/types.ts";

/** All hosts have it from the start. */
export const IMAGE = "localhost/web:1";
const DIGEST = "sha256:web";

/** By digest, the paths that images declare with VOLUME. */
const DECLARED_VOLUMES: Readonly<Record<string, readonly string[]>> = {
  "sha256:database": ["/data"],
  "sha256:scratch": ["/tmp", "/var/cache/app"],
};

export const declaredVolumesOf = (digest: string): readonly string[] => DECLARED_VOLUMES[digest] ?? [];

const CONFIG: Omit<ResolvedImage["config"], "volumes"> = {
  env: [],
  entrypoint: [],
  cmd: ["/app"],
  workdir: "",
  user: "",
  stopSignal: "",
  exposedPorts: [],
  labels: {},
  healthCheck: undefined,
};

export const digestOfBuild = (dockerfile: string): string =>
  `sha256:${createHash("sha256").update(dockerfile).digest("hex")}`;

export class SimImages {
  onChange = (): void => {};
  readonly postponedTags: PostponedTags = {
    read: () => this.#postponed,
    write: (all) => {
      this.#postponed = [...all];
    },
  };
  #postponed: ReturnType<PostponedTags["read"]> = [];
  readonly #digests = new Set([DIGEST]);
  readonly #tags = new Map([[IMAGE, DIGEST]]);

  add(digest: string, names: readonly string[]): void {
    this.#digests.add(digest);
    for (const name of names) this.#tags.set(name, digest);
    this.onChange();
  }

  has(digest: string): boolean {
    return this.#digests.has(digest);
  }

  describe(): NodeImage[] {
    return [...this.#digests].map((digest) => NodeImage.fromPartial({ digest, names: this.#namesOf(digest) }));
  }

  /** The methods that tasks, builds and the leader use. */
  asStore(): ImageStore {
    const store: Partial<ImageStore> = {
      resolve: (ref) => this.#resolve(ref),
      tag: async (digest, name) => this.add(digest, [name]),
      save: async ([ref]) => this.#save(ref!),
      load: async (source) => {
        for await (const piece of source) if (piece.length > 0) this.add(String(piece), []);
        return [];
      },
      identify: (digest) => ({ digest, architecture: "amd64" }),
      removeMany: async (removals, presentUse) => {
        const isInUse = presentUse();
        for (const removal of removals) if (!removal.isUnused || !isInUse(removal.digest)) this.#remove(removal);
        return { untagged: [], deleted: [] };
      },
      blobs: () => [],
      restore: async () => false,
      removeIf: async () => undefined,
      removeOrphanedLayers: async () => {},
    };
    return store as ImageStore;
  }

  #remove({ digest, names, isUnused }: ImageRemoval): void {
    for (const name of names) if (this.#tags.get(name) === digest) this.#tags.delete(name);
    if (isUnused && this.#namesOf(digest).length === 0) this.#digests.delete(digest);
    this.onChange();
  }

  #namesOf(digest: string): string[] {
    return [...this.#tags.keys()].filter((name) => this.#tags.get(name) === digest);
  }

  #resolve(ref: string): ResolvedImage | undefined {
    const digest = this.#tags.get(ref) ?? ref;
    if (!this.#digests.has(digest)) return undefined;
    const config = { ...CONFIG, volumes: declaredVolumesOf(digest) };
    return { digest, names: this.#namesOf(digest), pulled: [], config, layers: ["/layer"], sizeBytes: 1 };
  }

  async *#save(ref: string): AsyncGenerator<Buffer> {
    const image = this.#resolve(ref);
    if (image === undefined) throw new TswarmError("not_found", `no such image: ${ref}`);
    yield Buffer.from(image.digest);
  }
}
