// Adds an image of a registry to the store.
import { TswarmError } from "#base/errors.ts";
import type { ImageTransfer, NodeImage } from "#proto/gen/types.ts";
import type { Call, Client, Remote } from "./client/client.ts";
import type { Documents } from "./client/documents.ts";
import { naming } from "./client/failure.ts";
import { fullRepository, pullEndpoints } from "./client/registries-conf.ts";
import { MAX_RETRY_AFTER_MS } from "./client/retry.ts";
import { ANSWER_LIMIT_MS } from "./client/transport.ts";
import { addDocument, type Download, downloadLayers, MAX_SILENCE_MS } from "./download.ts";
import { type ReceivingFolders, setLayoutImage } from "./layout.ts";
import { ANY_ARCHITECTURE, parsePlatform } from "./platform.ts";
import type { RemoteReference } from "./reference.ts";
import { type ChosenImage, chooseImage, type RemoteImage } from "./remote-image.ts";
import { createSharedWork } from "./shared-work.ts";
import { policyFor } from "./signature-policy.ts";
import type { SkopeoCopy } from "./skopeo.ts";
import type { ImageStore, WantedImage } from "./store.ts";

export type Progress = Pick<ImageTransfer, "source" | "receivedBytes" | "totalBytes">;

export type PullOptions = Pick<Call, "auth" | "signal"> & {
  /** Such as "linux/arm/v7"; default: that of this node. */
  readonly platform?: string;
  /** Refuses an image that only exists for another architecture. `platform` does that too. */
  readonly mustRun?: boolean;
  /** A name that another image has on this node stays there, if that image was not pulled from a registry. */
  readonly keepsLoaded?: boolean;
  /** Called when the registry has described the image, and every second with the number of bytes received so far. */
  readonly onProgress?: (digest: string, receivedBytes: number, progress: Progress) => void;
};

export type Pulled = { readonly image: NodeImage; readonly isNew: boolean };

export type PullContext = Pick<Download, "maxSilenceMs"> & {
  readonly images: ImageStore;
  readonly client: Client;
  readonly documents: Documents;
  readonly skopeoCopy: SkopeoCopy;
};

type Transfer = Omit<PullOptions, "signal"> & {
  readonly name: string;
  readonly reference: RemoteReference;
  readonly remote: Remote;
  readonly chosen: ChosenImage;
  readonly wanted: WantedImage;
};

/** Converts failures like `naming`. After an abort the error is `cancelled`, whatever the reason of the signal. */
export const cancellable = <T>(image: string, signal: AbortSignal | undefined, work: () => Promise<T>): Promise<T> =>
  naming(image, work).catch((error) => {
    throw signal?.aborted ? new TswarmError("cancelled", "the transfer of the image was cancelled") : error;
  });

/** skopeo only applies a policy when it copies. It finds the layers in the store, and does not transfer them again. */
const checkPolicy = async (
  { client, skopeoCopy }: PullContext,
  { reference, remote, chosen, auth }: Transfer,
  { layout, blobs }: ReceivingFolders,
  signal: AbortSignal,
): Promise<void> => {
  const repository = fullRepository(reference);
  const policy = policyFor(client.host, repository, chosen.digest);
  if (policy === undefined) return;
  const flags = [
    "--policy",
    policy,
    "--remove-signatures",
    "--preserve-digests",
    "--dest-oci-accept-uncompressed-layers",
  ];
  const places = ["--dest-shared-blob-dir", blobs, `docker://${repository}@${chosen.digest}`, `oci:${layout}`];
  await skopeoCopy("src", remote.endpoint(), [...flags, ...places], { auth, signal });
};

const transferImage = (
  context: PullContext,
  transfer: Transfer,
  signal: AbortSignal,
  report: (progress: Progress) => void,
): Promise<NodeImage> => {
  const { images, maxSilenceMs } = context;
  const { name, remote, chosen, wanted } = transfer;
  const onProgress = (receivedBytes: number, totalBytes: number): void =>
    report({ source: remote.endpoint().host, receivedBytes, totalBytes });
  const indexes = wanted.digest === chosen.digest ? [] : chosen.indexes;
  const copy = (folders: ReceivingFolders): Promise<void> =>
    cancellable(name, signal, async () => {
      await downloadLayers({ remote, folders, signal, onProgress, maxSilenceMs }, chosen.layers);
      await checkPolicy(context, transfer, folders, signal);
      for (const bytes of [chosen.config, chosen.manifest, ...indexes]) await addDocument(folders, bytes);
      setLayoutImage(folders, wanted.digest);
    });
  return images.receive(wanted, copy, { signal, ...(indexes.length === 0 && { architecture: ANY_ARCHITECTURE }) });
};

/** @returns see `Registry.pull` */
export const createPull = (
  context: PullContext,
): ((image: string, reference: RemoteReference, pinned: string, options: PullOptions) => Promise<Pulled>) => {
  const { images, client, documents } = context;
  const shareTransfer = createSharedWork<NodeImage, Progress>();
  return async (image, reference, pinned, options) => {
    const { platform = "", mustRun = false, keepsLoaded = false, auth, signal } = options;
    const wantedPlatform = parsePlatform(platform);
    const endpoints = pullEndpoints(client.conf(), { ...reference, digest: pinned || reference.digest });
    const budgetMs = MAX_RETRY_AFTER_MS + ANSWER_LIMIT_MS;
    const remote = client.open(endpoints, { auth, signal, budgetMs, patientLimitMs: MAX_SILENCE_MS });
    const found: RemoteImage = {
      name: image,
      digest: await documents.resolve(remote),
      read: (kind, digest) => documents.read(remote, kind, digest),
    };
    // On this node, the digest of an index stands for the image of the node's own platform. So pull others by theirs.
    const digest = platform === "" ? found.digest : (await chooseImage(found, wantedPlatform)).digest;
    const onProgress = (progress: Progress): void => options.onProgress?.(digest, progress.receivedBytes, progress);
    onProgress({ source: remote.endpoint().host, receivedBytes: 0, totalBytes: 0 });
    const name = `${reference.repository}:${reference.tag}`;
    const holder = reference.tag === "" ? undefined : images.resolve(name);
    const isHeld = keepsLoaded && holder !== undefined && !holder.pulled.includes(name);
    const names = reference.tag === "" || isHeld ? [] : [name];
    const present = images.resolve(digest);
    const isNew = present === undefined || present.isRemoved === true;
    if (isNew) {
      const chosen = await chooseImage(found, wantedPlatform, mustRun);
      const transfer: Transfer = {
        ...options,
        name: image,
        reference,
        remote,
        chosen,
        wanted: { digest, names, isPulled: true },
      };
      await shareTransfer(
        `${reference.repository}@${digest}`,
        signal,
        (ending, report) => transferImage(context, transfer, ending, report),
        onProgress,
      );
    }
    // The image was there before, or another caller has pulled it under another name.
    if (names.some((other) => !images.resolve(digest)!.pulled.includes(other)))
      await images.tag(digest, name, { isPulled: true });
    if (reference.digest !== "") await images.addRepoDigest(digest, `${reference.repository}@${reference.digest}`);
    await images.setOrigin(digest, `${reference.repository}@${digest}`);
    const { digest: own } = images.resolve(digest)!;
    return { image: images.describe().find((described) => described.digest === own)!, isNew };
  };
};
