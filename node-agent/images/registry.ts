// Pulls images from registries and pushes them. The program skopeo does the transfers. It reads the usual files:
// containers-registries.conf(5) for mirrors and insecure registries, /etc/docker/certs.d for certificates, and the
// credentials of `docker login` besides those of `tsctl login`.

import { createHash } from "node:crypto";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fieldError } from "#base/errors.ts";
import { createFairLimiter } from "#base/fair-limiter.ts";
import { realClock } from "#base/node/system.ts";
import type { LoginRequest, PushImageResponse } from "#proto/gen/node.ts";
import type { NodeImage, RegistryAuth } from "#proto/gen/types.ts";
import { isRepository, splitName } from "#specs/image-filters.ts";
import { type Download, download } from "./download.ts";
import { descriptorOf, indexText } from "./layout.ts";
import { digestFor, listedBlobs } from "./manifest.ts";
import { nodeArchitecture } from "./platform.ts";
import { type RemoteReference, remoteReference } from "./reference.ts";
import { loginError } from "./registry-error.ts";
import { createSharedWork } from "./shared-work.ts";
import { type Call, createSkopeo, type Skopeo, type SkopeoOptions } from "./skopeo.ts";
import type { ImageStore, ReceivingFolders } from "./store.ts";

/** How long a registry may take for a small request. For transfers of images, see download.ts. */
const ANSWER_LIMIT = "15s";
/** Each skopeo takes about 30 MB. A stack may have hundreds of images, and the leader's node resolves all of them. */
const MAX_REQUESTS = 8;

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
  /** Copies an image to the registry in its name, and describes its manifest there. */
  push(image: string, options?: Pick<PullOptions, "auth" | "signal">): Promise<PushImageResponse>;
  /** Stores credentials, after the registry has accepted them. Not with `checkOnly`. */
  login(registry: string, username: string, password: string, options?: { readonly checkOnly: boolean }): Promise<void>;
  logout(registry: string): Promise<void>;
  /** The stored credentials for those of the registries for which there are any. */
  credentialsFor(registries: readonly string[]): RegistryAuth[];
};

export type RegistryOptions = SkopeoOptions & Pick<Download, "maxSilenceMs"> & { readonly images: ImageStore };

const LOAD_INSTEAD = "Load it: tsctl image load. For a registry on this host, add the port";
const TAG_FIRST = "Tag it with the name of a registry, such as localhost:5000/NAME, and push that";

/** @param ifLocal the remedy for a name that begins with localhost/ */
const requireReference = (image: string, ifLocal = LOAD_INSTEAD): RemoteReference => {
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
  throw fieldError("not_found", "image", reason, ifLocal);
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

const storedCredentials = (file: string, registries: readonly string[]): RegistryAuth[] => {
  const { auths = {} } = existsSync(file) ? JSON.parse(readFileSync(file, "utf8")) : {};
  return registries
    .filter((registry) => Object.hasOwn(auths, registry))
    .map((registry) => ({ registry, data: Buffer.from(JSON.stringify({ auths: { [registry]: auths[registry] } })) }));
};

const logIn = async (
  skopeo: Skopeo,
  { registry, username, password, checkOnly }: LoginRequest,
  credentials: string,
): Promise<void> => {
  // skopeo writes to a file with this content instead, which is removed afterwards.
  const auth = checkOnly ? Buffer.from("{}") : undefined;
  if (!checkOnly && !existsSync(credentials)) writeFileSync(credentials, "{}", { mode: 0o600 });
  const user = ["--username", username, "--password-stdin"];
  await skopeo(registry, registry, { input: password, auth }, (connection) => [
    ...["--command-timeout", ANSWER_LIMIT, "login", ...connection, ...user, registry],
  ]).catch((error) => {
    throw loginError(error, registry, username);
  });
};

export const createRegistry = ({ images, maxSilenceMs, ...options }: RegistryOptions): Registry => {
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

  /** Transfers the image or, of an index, the one for the architecture. */
  const transfer = async (
    reference: RemoteReference,
    names: readonly string[],
    { manifest, architecture = nodeArchitecture }: { manifest: Buffer; architecture: string | undefined },
    call: Call,
    onProgress: PullOptions["onProgress"],
  ): Promise<NodeImage> => {
    const digest = digestOf(manifest);
    const chosen = digestFor(reference.repository, manifest, architecture);
    const image = `${reference.repository}@${chosen ?? digest}`;
    const wanted: Download = {
      registry: reference.registry,
      image,
      listed: listedBlobs(image, chosen === undefined ? manifest : await manifestOf(reference, chosen, call)),
      onProgress: (bytes) => onProgress?.(digest, bytes),
      maxSilenceMs,
    };
    const copy = async ({ layout, blobs }: ReceivingFolders): Promise<void> => {
      await download(skopeo, wanted, call, { layout, blobs });
      // Refer to the index, which skopeo leaves out. Its digest is the one that services are pinned to.
      const path = join(blobs, "sha256", digest.slice("sha256:".length));
      writeFileSync(path, manifest);
      writeFileSync(join(layout, "index.json"), indexText([await descriptorOf(path)]));
    };
    return images.receive({ digest, names, isPulled: true }, copy, { architecture, signal: call.signal });
  };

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
      const present = images.resolve(digest);
      const isNew = present === undefined || present.isRemoved === true;
      if (isNew)
        await shareTransfer(`${reference.repository}@${digest}`, signal, (ending) =>
          transfer(reference, names, { manifest, architecture }, { auth, signal: ending }, onProgress),
        );
      // The image was there before, or another caller has pulled it under another name.
      if (names.some((other) => !images.resolve(digest)!.pulled.includes(other)))
        await images.tag(digest, name, { isPulled: true });
      if (reference.digest !== "") await images.addRepoDigest(digest, `${reference.repository}@${reference.digest}`);
      await images.setOrigin(digest, `${reference.repository}@${digest}`);
      const { digest: own } = images.resolve(digest)!;
      return { image: images.describe().find((found) => found.digest === own)!, isNew };
    },

    async push(image, { auth, signal } = {}) {
      const reference = requireReference(image, TAG_FIRST);
      const own = images.inspect(image).digest;
      const digest = await images.withLayout(own, async ({ layout, blobs }) => {
        const digestFile = join(layout, "digest");
        const flags = ["--src-shared-blob-dir", blobs, "--digestfile", digestFile];
        await skopeo(reference.registry, image, { side: "dest-", auth, signal }, (connection) => [
          ...["copy", "-q", ...flags, ...connection, `oci:${layout}`, sourceOf(reference, "")],
        ]);
        return readFileSync(digestFile, "utf8");
      });
      await images.addRepoDigest(own, `${reference.repository}@${digest}`, image);
      // skopeo writes another manifest if it compresses layers. The push has succeeded even if the user may not read that.
      const manifest = await manifestOf(reference, digest, { auth, signal }).catch(() => undefined);
      return { digest, manifestBytes: manifest?.length ?? 0 };
    },

    login: (registry, username, password, { checkOnly } = { checkOnly: false }) =>
      logIn(skopeo, { registry, username, password, checkOnly }, credentials),

    async logout(registry) {
      await skopeo(registry, registry, {}, () => ["logout", "--authfile", credentials, registry]);
    },

    credentialsFor: (registries) => storedCredentials(credentials, registries),
  };
};

/** The name of an image in an error, without the transport. */
const nameOf = (source: string): string => source.slice("docker://".length);

const digestOf = (bytes: Uint8Array): string => `sha256:${createHash("sha256").update(bytes).digest("hex")}`;
