// Pushes an image of the store with skopeo, which compresses layers and knows the ways in which registries take uploads.
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { layerType } from "#node-agent/images/layers/layer-type.ts";
import type { Call } from "./client/client.ts";
import { digestOf } from "./client/documents.ts";
import type { Endpoint } from "./client/registries-conf.ts";
import { addDocument, blobFile } from "./download.ts";
import { type Descriptor, descriptorOf, indexText } from "./layout.ts";
import type { SkopeoCopy } from "./skopeo.ts";
import type { ReceivingFolders } from "./store.ts";

type Manifest = {
  readonly mediaType?: string;
  readonly config: Descriptor;
  readonly layers?: readonly Descriptor[] | null;
};

const OCI_MANIFEST = "application/vnd.oci.image.manifest.v1+json";
const OCI_CONFIG = "application/vnd.oci.image.config.v1+json";

/** skopeo refuses manifests that mix the media types of Docker and OCI. Such an image gets an OCI manifest in the layout. */
const unmixMediaTypes = async (folders: ReceivingFolders, digest: string): Promise<void> => {
  const manifest: Manifest = JSON.parse(readFileSync(blobFile(folders, digest), "utf8"));
  const layers = manifest.layers ?? [];
  const types = [manifest.mediaType ?? OCI_MANIFEST, ...[manifest.config, ...layers].map(({ mediaType }) => mediaType)];
  if ([/\.oci\./, /\.docker\.(?!.*zstd)/].some((format) => types.every((type) => format.test(type)))) return;
  const converted: Manifest = {
    ...manifest,
    mediaType: OCI_MANIFEST,
    config: { ...manifest.config, mediaType: OCI_CONFIG },
    layers: layers.map((layer) => ({ ...layer, mediaType: layerType(blobFile(folders, layer.digest)) })),
  };
  const bytes = Buffer.from(JSON.stringify(converted));
  await addDocument(folders, bytes);
  writeFileSync(
    join(folders.layout, "index.json"),
    indexText([await descriptorOf(blobFile(folders, digestOf(bytes)))]),
  );
};

/** Pushes the layout with the manifest `digest`. Returns the digest in the registry, which differs if layers were compressed. */
export const pushLayout = async (
  copy: SkopeoCopy,
  folders: ReceivingFolders,
  digest: string,
  target: Endpoint,
  call: Call,
): Promise<string> => {
  await unmixMediaTypes(folders, digest);
  const digestFile = join(folders.layout, "digest");
  const places = [`oci:${folders.layout}`, `docker://${target.host}/${target.path}:${target.version}`];
  await copy("dest", target, ["--src-shared-blob-dir", folders.blobs, "--digestfile", digestFile, ...places], call);
  return readFileSync(digestFile, "utf8");
};
