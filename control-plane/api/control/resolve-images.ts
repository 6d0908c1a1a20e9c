// Finds out which digests registries have for the images of new services and containers. This takes place before the
// transaction that pins them, because transactions can't wait.
import { TswarmError } from "#base/errors.ts";
import { withoutStoredCredentials } from "#base/registry-credentials.ts";
import type { Broker } from "#control-plane/nodes/dispatcher/broker.ts";
import {
  type ImageLimits,
  isLoaded,
  isLoadedName,
  isOffLimits,
  isPresent,
  type RegistryAnswers,
} from "#control-plane/operations/images/images.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { ResolveImageRequest } from "#proto/gen/dispatcher.ts";
import {
  type ContainerSpec,
  type Platform,
  PullPolicy,
  type RegistryAuth,
  type ServiceSpec,
} from "#proto/gen/types.ts";
import { familiarName, isLocalImage, namesRegistry, registryOf } from "#proto/model/image.ts";
import { specName } from "#proto/model/object-names.ts";
import { type UsedImage, usedImages, withDigests, withoutDigest } from "#proto/model/used-images.ts";
import type { RpcContext } from "#proto/rpc/server.ts";

/** Requests the digest from the agent of the node `nodeId`, which asks the registry. */
const resolveImage = async (
  broker: Pick<Broker, "ask">,
  nodeId: string,
  value: ResolveImageRequest,
): Promise<{ readonly digest: string; readonly platforms: Platform[] | undefined }> => {
  const controller = new AbortController();
  let lost = new TswarmError("unavailable", "the leader's agent did not answer");
  const onLost = (error: TswarmError): void => {
    lost = error;
    controller.abort();
  };
  const request = { $case: "image", value: { request: { $case: "resolve", value } } } as const;
  for await (const { frame } of broker.ask(nodeId, () => request, onLost, controller.signal))
    if (frame?.$case === "image" && frame.value.result?.$case === "digest")
      return { digest: frame.value.result.value, platforms: frame.value.platforms?.items };
  throw lost;
};

export type ResolveOptions = {
  /** The node whose agent asks the registries. */
  readonly nodeId: string;
  /** As in `docker run`: don't look for a newer version of an image that this node or a manager has. */
  readonly runsOn?: string;
  /** Credentials for registries. Default: those of the service, then those of the node. */
  readonly auths?: readonly RegistryAuth[] | undefined;
  /** Don't ask registries. Images that no node has are not pinned. */
  readonly isOff?: boolean;
  /** Of the services that get the images. */
  readonly stack?: string | undefined;
  readonly limits?: ImageLimits | undefined;
  /** As in `RegistryAnswers`. */
  readonly unbuilt?: ReadonlySet<string>;
};

/** `resolveImages` for a call. By default the leader's node asks the registries. */
export type ImageResolver = (
  call: RpcContext,
  containers: readonly (ContainerSpec | undefined)[],
  options: Partial<ResolveOptions>,
) => Promise<RegistryAnswers>;

/**
 * Resolves the images of containers that are not pinned. Registries are not asked for images that were loaded under a name
 * without a registry, see `isLoaded`. Never rejects for an image: the errors are in the answers.
 */
export const resolveImages = async (
  state: ReadTx,
  broker: Pick<Broker, "ask">,
  containers: readonly (ContainerSpec | undefined)[],
  { nodeId, runsOn, isOff = false, auths = [], limits, stack, unbuilt = new Set() }: ResolveOptions,
): Promise<RegistryAnswers> => {
  const isAsked = ({ image, imageDigest, pullPolicy }: UsedImage): boolean => {
    if (imageDigest !== "" || image === "" || isLocalImage(image) || pullPolicy === PullPolicy.PULL_NEVER) return false;
    if (pullPolicy === PullPolicy.PULL_ALWAYS || isOffLimits(image, limits)) return true;
    if (runsOn !== undefined) return !isPresent(state, image, runsOn);
    return (namesRegistry(image) && !isOff) || !isLoaded(state, image, stack);
  };
  const authFor = ({ image, registryAuth }: UsedImage): Buffer => {
    const given = auths.find(({ registry }) => registry === registryOf(image))?.data;
    const stored = state.get("file", registryAuth?.id ?? "");
    if (!isOffLimits(image, limits)) return given ?? stored?.spec?.data ?? Buffer.alloc(0);
    return withoutStoredCredentials(given ?? (stored && limits!.ownsLogin(stored) ? stored.spec!.data : undefined));
  };
  const used = containers
    .flatMap((container) => (container === undefined ? [] : usedImages(container)))
    .filter(({ image }) => !unbuilt.has(familiarName(image)));
  const byImage = new Map(used.filter(isAsked).map((image) => [image.image, authFor(image)]));
  const platforms = new Map<string, Platform[]>();
  const ask = async (image: string, auth: Buffer): Promise<string | TswarmError> => {
    try {
      const answer = await resolveImage(broker, nodeId, { image, auth });
      if (answer.platforms !== undefined) platforms.set(image, answer.platforms);
      return answer.digest;
    } catch (thrown) {
      const error = TswarmError.from(thrown);
      if (error.code === "not_leader") throw error;
      return error;
    }
  };
  const answers = [...byImage].map(async ([image, auth]) => [image, isOff ? "" : await ask(image, auth)] as const);
  const loaded = new Set<string>();
  for (const { image, imageDigest } of used)
    if (imageDigest === "" && !byImage.has(image) && !loaded.has(image) && isLoadedName(state, image, stack))
      loaded.add(image);
  return Object.assign(new Map(await Promise.all(answers)), {
    platforms,
    loaded,
    stack,
    unbuilt,
    ...(limits && { limits }),
  });
};

/**
 * Adds what stack files don't contain, from the existing service of this name: the credentials for the registry and,
 * with `keepsDigest`, the digests of images that it uses already.
 */
export const withKnownImage = (state: ReadTx, spec: ServiceSpec, keepsDigest: boolean): ServiceSpec => {
  const known = state.serviceByName(specName(spec))?.spec?.task?.container;
  const container = spec.task?.container;
  if (container === undefined || known === undefined) return spec;
  const pinned = keepsDigest ? usedImages(known) : [];
  const { registryAuth } = known;
  const withKnownDigests = withDigests(
    container,
    ({ image, imageDigest }) =>
      imageDigest ||
      (pinned.find((used) => used.image === image || withoutDigest(used.image) === image)?.imageDigest ?? ""),
  );
  return { ...spec, task: { ...spec.task!, container: { ...withKnownDigests, registryAuth } } };
};
