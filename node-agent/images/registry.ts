// Pulls images from registries and pushes them. The program skopeo does the transfers. It reads the usual files:
// containers-registries.conf(5) for mirrors and insecure registries, /etc/docker/certs.d for certificates, and the
// credentials of `docker login` besides those of `tsctl login`.

import { createHash } from "node:crypto";
import { existsSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fieldError, TswarmError } from "#base/errors.ts";
import { createFairLimiter } from "#base/fair-limiter.ts";
import { realClock } from "#base/node/system.ts";
import type { NodeImage, RegistryAuth } from "#proto/gen/types.ts";
import { isRepository, splitName } from "#specs/image-filters.ts";
import { indexText } from "./layout.ts";
import { type RemoteReference, remoteReference } from "./reference.ts";
import { isConnectionLost } from "./registry-error.ts";
import { createSharedWork } from "./shared-work.ts";
import { type Call, createSkopeo, type Skopeo, type SkopeoOptions } from "./skopeo.ts";
import type { ImageStore, ReceivingFolders } from "./store.ts";

/** How long a registry may take for a small request. Transfers of images have no limit. */
const ANSWER_LIMIT = "15s";
/** Each skopeo takes about 30 MB. A stack may have hundreds of images, and the leader's node resolves all of them. */
const MAX_REQUESTS = 8;
/** How often a pull is tried if its connections break. The default of dockerd's --max-download-attempts. */
const MAX_ATTEMPTS = 5;

export type PullOptions = {
  /** Such as "arm64"; default: that of this node. */
  readonly architecture?: string;
  /** A name that another image has on this node stays there, if that image was not pulled from a registry. */
  readonly keepsLoaded?: boolean;
  /** See `RegistryAuth`. Default: the credentials of `tsctl login`. */
  readonly auth?: Uint8Array | undefined;
  readonly signal?: AbortSignal;
  /** Called when the registry has described the image, and every second with the number of bytes received so far. */
  readonly onProgress?: (digest: string, receivedBytes: number) => void;
};

export type Registry = {
  /**
   * Returns the digest that the registry has for NAME[:TAG|@DIGEST].
   * @param auth see `PullOptions`
   */
  resolve(image: string, auth?: Uint8Array): Promise<string>;
  /** Like `resolve`, but returns the manifest or index itself. */
  manifest(image: string, auth?: Uint8Array): Promise<Buffer>;
  /**
   * Adds the image NAME[:TAG|@DIGEST] to the store. Equal pulls at the same time share one transfer. Layers that the
   * store has are not transferred.
   * @param digest the digest to pull, instead of the one that the registry has for the tag now
   */
  pull(
    image: string,
    digest: string,
    options?: PullOptions,
  ): Promise<{ readonly image: NodeImage; readonly isNew: boolean }>;
  /** The tags that the registry has for a repository. Throws `invalid` for a name with a tag, and `not_found`. */
  tags(repository: string, auth?: Uint8Array): Promise<string[]>;
  /** Like `tags`, but returns those that this node has. */
  ownTags(repository: string): string[];
  /** Copies an image to the registry in its name, and returns its digest there. */
  push(image: string, options?: Pick<PullOptions, "auth" | "signal">): Promise<string>;
  /** Stores credentials, after the registry has accepted them. */
  login(registry: string, username: string, password: string): Promise<void>;
  logout(registry: string): Promise<void>;
  /** The stored credentials for those of the registries for which there are any. */
  credentialsFor(registries: readonly string[]): RegistryAuth[];
};

export type RegistryOptions = SkopeoOptions & { readonly images: ImageStore };

const requireReference = (image: string): RemoteReference => {
  const reference = remoteReference(image);
  if (reference === undefined)
    throw fieldError(
      "invalid",
      "image",
      `"${image}" is not the name of an image`,
      "Write it as [registry/]name[:tag] or name@sha256:DIGEST",
    );
  if (reference.registry !== "localhost") return reference;
  const reason = `${image} is not from a registry: the prefix localhost/ is for images that were loaded`;
  throw fieldError(
    "not_found",
    "image",
    reason,
    "Load it: tsctl image load. For a registry on this host, add the port",
  );
};

const requireRepository = (name: string): RemoteReference => {
  if (isRepository(name)) return requireReference(name);
  throw fieldError("invalid", "image", `${name} names one image, not all tags`, "Leave out the tag or digest");
};

/** @param place such as "this node" */
const requireTags = (tags: readonly string[], repository: string, place: string): string[] => {
  if (tags.length > 0) return tags.toSorted();
  throw fieldError("not_found", "image", `${place} has no tags of ${repository}`, "Check the name");
};

const listTags = async (skopeo: Skopeo, name: string, auth: Uint8Array | undefined): Promise<string[]> => {
  const { registry, repository } = requireRepository(name);
  const command = ["--command-timeout", ANSWER_LIMIT, "list-tags"];
  const args = (connection: readonly string[]) => [...command, ...connection, `docker://${repository}`];
  const { Tags } = JSON.parse((await skopeo(registry, repository, { auth }, args)).toString());
  return requireTags(Tags ?? [], repository, registry);
};

const listOwnTags = (images: ImageStore, name: string): string[] => {
  const { repository } = requireRepository(name);
  const names = images.describe().flatMap((image) => image.names.map(splitName));
  const tags = names.filter((own) => own.repository === repository).map(({ tag }) => tag);
  return requireTags(tags, repository, "this node");
};

const sourceOf = ({ repository, tag }: RemoteReference, digest: string): string =>
  `docker://${repository}${digest === "" ? `:${tag}` : `@${digest}`}`;

const PROGRESS_MS = 1_000;

/**
 * Reports how much skopeo has received. It has no output for programs, so look at the files that it is writing. Returns a
 * function that stops this.
 */
const watchReceived = (layout: string, report: (bytes: number) => void): (() => void) => {
  let finished = 0;
  let writing = new Map<string, number>();
  const timer = setInterval(() => {
    const now = new Map<string, number>();
    for (const name of readdirSync(layout)) {
      const size = statSync(join(layout, name), { throwIfNoEntry: false })?.size;
      if (name.startsWith("oci-put-blob") && size !== undefined) now.set(name, size);
    }
    for (const [name, size] of writing) if (!now.has(name)) finished += size;
    writing = now;
    report(finished + [...now.values()].reduce((sum, size) => sum + size, 0));
  }, PROGRESS_MS);
  return () => clearInterval(timer);
};

/** Copies the blobs that are missing. Tries again if the connection breaks, which skips the layers that are complete. */
const download = async (
  skopeo: Skopeo,
  reference: RemoteReference,
  digest: string,
  call: Call,
  { layout, blobs }: ReceivingFolders,
): Promise<void> => {
  const source = sourceOf(reference, digest);
  const flags = ["--preserve-digests", "--dest-oci-accept-uncompressed-layers", "--dest-shared-blob-dir", blobs];
  const args = (connection: readonly string[]) => ["copy", "-q", ...connection, ...flags, source, `oci:${layout}`];
  for (let attempt = 1; ; attempt++)
    try {
      await skopeo(reference.registry, nameOf(source), { ...call, side: "src-" }, args);
      return;
    } catch (error) {
      if (attempt === MAX_ATTEMPTS || !isConnectionLost(TswarmError.from(error))) throw error;
    }
};

export const createRegistry = ({ images, ...options }: RegistryOptions): Registry => {
  const { credentials } = options;
  const skopeo = createSkopeo(options);
  const shareTransfer = createSharedWork<NodeImage>();
  const limiter = createFairLimiter(MAX_REQUESTS, realClock);

  const manifestOf = async (reference: RemoteReference, digest: string, call: Call): Promise<Buffer> => {
    const source = sourceOf(reference, digest);
    const command = ["--command-timeout", ANSWER_LIMIT, "inspect", "--raw"];
    const args = (connection: readonly string[]) => [...command, ...connection, source];
    const manifest = await limiter.run(reference.registry, () =>
      skopeo(reference.registry, nameOf(source), call, args),
    );
    // `skopeo inspect --raw` does not check it.
    if (digest === "" || digestOf(manifest) === digest) return manifest;
    const reason = `the registry has sent another image for ${nameOf(source)}: ${digestOf(manifest)}`;
    throw fieldError("invalid", "image", reason, "Don't trust this registry, or the connection to it");
  };

  /** Transfers the image or, of an index, the one for this node. `manifest` has the digest `digest`. */
  const transfer = (
    reference: RemoteReference,
    names: readonly string[],
    { digest, manifest, architecture }: { digest: string; manifest: Buffer; architecture: string | undefined },
    call: Call,
    onProgress: PullOptions["onProgress"],
  ): Promise<NodeImage> =>
    images.receive(
      { digest, names, isPulled: true },
      async ({ layout, blobs }) => {
        const stop = onProgress && watchReceived(layout, (bytes) => onProgress(digest, bytes));
        await download(skopeo, reference, digest, call, { layout, blobs }).finally(stop);
        // Refer to the index, which skopeo leaves out. Its digest is the one that services are pinned to.
        writeFileSync(join(blobs, "sha256", digest.slice("sha256:".length)), manifest);
        const { mediaType = "", manifests } = JSON.parse(manifest.toString());
        const type = mediaType || `application/vnd.oci.image.${manifests === undefined ? "manifest" : "index"}.v1+json`;
        writeFileSync(join(layout, "index.json"), indexText([{ digest, mediaType: type, size: manifest.length }]));
      },
      architecture,
    );

  const findManifest: Registry["manifest"] = async (image, auth) => {
    const reference = requireReference(image);
    return manifestOf(reference, reference.digest, { auth });
  };

  return {
    resolve: async (image, auth) => digestOf(await findManifest(image, auth)),
    manifest: findManifest,
    tags: (repository, auth) => listTags(skopeo, repository, auth),
    ownTags: (repository) => listOwnTags(images, repository),

    async pull(image, wanted, { architecture, keepsLoaded = false, auth, signal, onProgress } = {}) {
      const reference = requireReference(image);
      const found = await manifestOf(reference, wanted || reference.digest, { auth, signal });
      // On this node, the digest of an index stands for the image of the node's own platform. So pull others by theirs.
      const foreign = architecture === undefined ? undefined : digestFor(image, found, architecture);
      const manifest = foreign === undefined ? found : await manifestOf(reference, foreign, { auth, signal });
      const digest = digestOf(manifest);
      onProgress?.(digest, 0);
      const name = `${reference.repository}:${reference.tag}`;
      const holder = reference.tag === "" ? undefined : images.resolve(name);
      const isHeld = keepsLoaded && holder !== undefined && !holder.pulled.includes(name);
      const names = reference.tag === "" || isHeld ? [] : [name];
      const isNew = images.resolve(digest) === undefined;
      if (isNew)
        await shareTransfer(`${reference.repository}@${digest}`, signal, (ending) =>
          transfer(reference, names, { digest, manifest, architecture }, { auth, signal: ending }, onProgress),
        );
      // The image was there before, or another caller has pulled it under another name.
      if (names.some((other) => !images.resolve(digest)!.pulled.includes(other)))
        await images.tag(digest, name, { isPulled: true });
      const { digest: own } = images.resolve(digest)!;
      return { image: images.describe().find((found) => found.digest === own)!, isNew };
    },

    push: (image, { auth, signal } = {}) => {
      const reference = requireReference(image);
      return images.withLayout(image, async ({ layout, blobs }) => {
        const digestFile = join(layout, "digest");
        const flags = ["--src-shared-blob-dir", blobs, "--digestfile", digestFile];
        await skopeo(reference.registry, image, { side: "dest-", auth, signal }, (connection) => [
          ...["copy", "-q", ...flags, ...connection, `oci:${layout}`, sourceOf(reference, "")],
        ]);
        return readFileSync(digestFile, "utf8");
      });
    },

    async login(registry, username, password) {
      if (!existsSync(credentials)) writeFileSync(credentials, "{}", { mode: 0o600 });
      const user = ["--username", username, "--password-stdin"];
      await skopeo(registry, registry, { input: password }, (connection) => [
        ...["--command-timeout", ANSWER_LIMIT, "login", ...connection, ...user, registry],
      ]);
    },

    async logout(registry) {
      await skopeo(registry, registry, {}, () => ["logout", "--authfile", credentials, registry]);
    },

    credentialsFor(registries) {
      const { auths = {} } = existsSync(credentials) ? JSON.parse(readFileSync(credentials, "utf8")) : {};
      return registries
        .filter((registry) => Object.hasOwn(auths, registry))
        .map((registry) => ({
          registry,
          data: Buffer.from(JSON.stringify({ auths: { [registry]: auths[registry] } })),
        }));
    },
  };
};

/** The digest that an index has for an architecture. Undefined if `manifest` is not an index. */
const digestFor = (image: string, manifest: Buffer, architecture: string): string | undefined => {
  type Entry = {
    readonly digest: string;
    readonly platform?: { readonly os?: string; readonly architecture?: string };
  };
  const { manifests } = JSON.parse(manifest.toString()) as { manifests?: readonly Entry[] };
  if (manifests === undefined) return undefined;
  const linux = manifests.filter(({ platform }) => platform?.os === "linux");
  const found = linux.find(({ platform }) => platform?.architecture === architecture);
  if (found !== undefined) return found.digest;
  const others = linux.map(({ platform }) => platform?.architecture).join(", ");
  throw fieldError("not_found", "platform", `${image} has no image for ${architecture}`, `Choose one of ${others}`);
};

/** The name of an image in an error, without the transport. */
const nameOf = (source: string): string => source.slice("docker://".length);

const digestOf = (bytes: Uint8Array): string => `sha256:${createHash("sha256").update(bytes).digest("hex")}`;
