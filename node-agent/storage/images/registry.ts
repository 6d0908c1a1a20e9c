// What a node does with registries. It reads from them with its own client (client/), and pushes with skopeo.
import { fieldError } from "#base/errors.ts";
import { createFairLimiter } from "#base/flow-control/fair-limiter.ts";
import { type Logger, silentLogger } from "#base/log.ts";
import { realClock } from "#base/node/system.ts";
import { sleepWith } from "#base/sleep.ts";
import type { GetManifestResponse, PushImageResponse } from "#proto/gen/node.ts";
import type { PlatformList, RegistryAuth } from "#proto/gen/types.ts";
import { coded } from "#proto/model/reasons.ts";
import { isRepository, splitName } from "#specs/image-filters.ts";
import { type ClientOptions, createClient, type Remote } from "./client/client.ts";
import { createDocuments } from "./client/documents.ts";
import { naming } from "./client/failure.ts";
import { realHostConfig } from "./client/host-config.ts";
import { exportLogin, logIn, logOut } from "./client/logins.ts";
import { directEndpoint, fullRepository, pullEndpoints } from "./client/registries-conf.ts";
import { listTags } from "./client/tags.ts";
import { ANSWER_LIMIT_MS } from "./client/transport.ts";
import { cancellable, createPull, type PullContext, type Pulled, type PullOptions } from "./pull.ts";
import { pushLayout } from "./push.ts";
import { type RemoteReference, remoteReference } from "./reference.ts";
import { platformsOf } from "./remote-image.ts";
import { createSkopeoCopy } from "./skopeo.ts";
import type { ImageStore } from "./store.ts";

/** A stack may have hundreds of images, and the leader's node resolves all of them. */
const MAX_REQUESTS = 8;

export type Registry = {
  /**
   * Returns the digest that the registry has for NAME[:TAG|@DIGEST]. Throws `not_found` or `forbidden` if that is its answer,
   * and `unavailable` if it could not be asked.
   * @param auth see `PullOptions`
   */
  resolve(image: string, auth?: Uint8Array): Promise<string>;
  /** Like `resolve`, with the image's platforms. They are undefined if the registry has only told the digest. */
  describe(image: string, auth?: Uint8Array): Promise<Omit<GetManifestResponse, "manifest">>;
  /** Like `describe`, with the manifest or index itself. */
  manifest(image: string, auth?: Uint8Array): Promise<GetManifestResponse>;
  /**
   * Adds the image NAME[:TAG|@DIGEST] to the store. Equal pulls at the same time share one transfer. Layers that the
   * store has are not transferred.
   * @param digest the digest to pull, instead of the one that the registry has for the tag now
   */
  pull(image: string, digest: string, options?: PullOptions): Promise<Pulled>;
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
  credentialsFor(registries: readonly string[]): Promise<RegistryAuth[]>;
};

export type RegistryOptions = Pick<PullContext, "images" | "maxSilenceMs"> &
  Pick<ClientOptions, "credentials"> &
  Partial<ClientOptions> & {
    /** A folder in memory for the credentials that skopeo gets. */
    readonly runDir: string;
    readonly logger?: Logger;
  };

const LOAD_INSTEAD = "Load it: tsctl image load. For a registry on this host, add the port";
const TAG_FIRST = "Tag it with the name of a registry, such as localhost:5000/NAME, and push that";

/** @param ifLocal the remedy for a name that begins with localhost/ */
const requireReference = (image: string, ifLocal = LOAD_INSTEAD): RemoteReference => {
  const reference = remoteReference(image);
  if (reference === undefined)
    throw fieldError(
      "invalid",
      "image",
      coded("invalid_image_name", { name: image }, `"${image}" is not the name of an image`),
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

const listOwnTags = (images: ImageStore, name: string): string[] => {
  const { repository } = requireRepository(name);
  const names = images.describe().flatMap((image) => image.names.map(splitName));
  const tags = names.filter((own) => own.repository === repository).map(({ tag }) => tag);
  return requireTags(tags, repository, "this node");
};

export const createRegistry = ({
  images,
  maxSilenceMs,
  runDir,
  logger = silentLogger,
  ...options
}: RegistryOptions): Registry => {
  const client = createClient({ host: realHostConfig(), sleep: sleepWith(realClock), ...options });
  const documents = createDocuments(images.readBlob);
  const skopeoCopy = createSkopeoCopy(client, runDir);
  const pull = createPull({ images, client, documents, skopeoCopy, maxSilenceMs });
  const limiter = createFairLimiter(MAX_REQUESTS, realClock);

  const withResolved = <T>(
    image: string,
    auth: Uint8Array | undefined,
    use: (digest: string, remote: Remote) => Promise<T>,
  ): Promise<T> =>
    naming(image, () => {
      const reference = requireReference(image);
      return limiter.run(reference.registry, async () => {
        const remote = client.open(pullEndpoints(client.conf(), reference), { auth, budgetMs: ANSWER_LIMIT_MS });
        return use(await documents.resolve(remote), remote);
      });
    });

  const findPlatforms = async (name: string, digest: string, remote: Remote): Promise<PlatformList | undefined> => {
    try {
      return {
        items: await platformsOf({ name, digest, read: (kind, wanted) => documents.read(remote, kind, wanted) }),
      };
    } catch (error) {
      logger.warn("failed to read the platforms of an image", { image: name, error });
      return undefined;
    }
  };

  return {
    resolve: (image, auth) => withResolved(image, auth, async (digest) => digest),

    describe: (image, auth) =>
      withResolved(image, auth, async (digest, remote) => ({
        digest,
        platforms: await findPlatforms(image, digest, remote),
      })),

    manifest: (image, auth) =>
      withResolved(image, auth, async (digest, remote) => ({
        digest,
        manifest: await documents.read(remote, "manifests", digest),
        platforms: await findPlatforms(image, digest, remote),
      })),

    tags: (name, auth) =>
      naming(name, async () => {
        const reference = requireRepository(name);
        const remote = client.open([directEndpoint(client.conf(), fullRepository(reference))], {
          auth,
          budgetMs: ANSWER_LIMIT_MS,
        });
        return requireTags(await listTags(remote), reference.repository, reference.registry);
      }),

    ownTags: (repository) => listOwnTags(images, repository),

    pull: (image, digest, how = {}) =>
      cancellable(image, how.signal, () => pull(image, requireReference(image), digest, how)),

    push: (image, call = {}) =>
      cancellable(image, call.signal, async () => {
        const reference = requireReference(image, TAG_FIRST);
        const own = images.inspect(image).digest;
        if (reference.tag === "") throw fieldError("invalid", "image", `${image} has a digest`, "Push it by its tag");
        const target = directEndpoint(client.conf(), `${fullRepository(reference)}:${reference.tag}`);
        const digest = await images.withLayout(own, (folders) => pushLayout(skopeoCopy, folders, own, target, call));
        await images.addRepoDigest(own, `${reference.repository}@${digest}`, image);
        // The push has succeeded even if the user may not read the manifest.
        const remote = client.open([target], { ...call, budgetMs: 0 });
        const manifest = await documents.read(remote, "manifests", digest).catch(() => undefined);
        return { digest, manifestBytes: manifest?.length ?? 0 };
      }),

    login: (registry, username, password, { checkOnly } = { checkOnly: false }) =>
      logIn(client, { registry, username, password, checkOnly }),

    logout: async (registry) => logOut(client, registry),

    async credentialsFor(registries) {
      const onProblem = (problem: string): void => logger.warn("failed to read registry credentials", { problem });
      const found: RegistryAuth[] = [];
      for (const registry of registries)
        found.push(...(await naming(registry, () => exportLogin(client, registry, onProblem))));
      return found;
    },
  };
};
