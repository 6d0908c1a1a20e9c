// Pushes an image of the store with skopeo, which compresses layers and knows the ways in which registries take uploads.
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { layerType } from "#node-agent/storage/images/layers/layer-type.ts";
import type { Call } from "./client/client.ts";
import type { Endpoint } from "./client/registries-conf.ts";
import { blobFile, type ReceivingFolders, readJson, setManifest } from "./layout.ts";
import { type Manifest, OCI_CONFIG, OCI_MANIFEST } from "./oci.ts";
import type { SkopeoCopy } from "./skopeo.ts";

/** skopeo refuses manifests that mix the media types of Docker and OCI. Such an image gets an OCI manifest in the layout. */
const unmixMediaTypes = (folders: ReceivingFolders, digest: string): void => {
  const manifest = readJson<Manifest>(blobFile(folders, digest));
  const layers = manifest.layers ?? [];
  const types = [manifest.mediaType ?? OCI_MANIFEST, ...[manifest.config, ...layers].map(({ mediaType }) => mediaType)];
  if ([/\.oci\./, /\.docker\.(?!.*zstd)/].some((format) => types.every((type) => format.test(type)))) return;
  setManifest(folders, {
    ...manifest,
    mediaType: OCI_MANIFEST,
    config: { ...manifest.config, mediaType: OCI_CONFIG },
    layers: layers.map((layer) => ({ ...layer, mediaType: layerType(blobFile(folders, layer.digest)) })),
  });
};

/** Pushes the layout with the manifest `digest`. Returns the digest in the registry, which differs if layers were compressed. */
export const pushLayout = async (
  copy: SkopeoCopy,
  folders: ReceivingFolders,
  digest: string,
  target: Endpoint,
  call: Call,
): Promise<string> => {
  unmixMediaTypes(folders, digest);
  const digestFile = join(folders.layout, "digest");
  const places = [`oci:${folders.layout}`, `docker://${target.host}/${target.path}:${target.version}`];
  await copy("dest", target, ["--src-shared-blob-dir", folders.blobs, "--digestfile", digestFile, ...places], call);
  return readFileSync(digestFile, "utf8");
};
