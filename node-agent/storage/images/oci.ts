// Digests, media types and manifests of the image-spec.
import { hash } from "node:crypto";

export const OCI_INDEX = "application/vnd.oci.image.index.v1+json";
export const OCI_MANIFEST = "application/vnd.oci.image.manifest.v1+json";
export const OCI_CONFIG = "application/vnd.oci.image.config.v1+json";

export type Blob = { readonly digest: string; readonly size: number };
export type Descriptor = Blob & { readonly mediaType: string };
export type Manifest = {
  readonly mediaType?: string;
  readonly config: Descriptor;
  readonly layers?: readonly Descriptor[] | null;
};

export const digestOf = (bytes: Uint8Array | string): string => `sha256:${hash("sha256", bytes)}`;
export const hexOf = (digest: string): string => digest.slice("sha256:".length);
/** The path of a blob in a layout. */
export const blobName = (digest: string): string => `blobs/${digest.replace(":", "/")}`;

/** The digests of loaded images depend on the order of these fields. */
export const ociManifest = ({ digest, size }: Blob, layers: readonly Descriptor[]): object => ({
  schemaVersion: 2,
  mediaType: OCI_MANIFEST,
  config: { mediaType: OCI_CONFIG, digest, size },
  layers,
});
