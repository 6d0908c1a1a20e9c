import type { GetManifestResponse, InspectImageResponse } from "#proto/gen/node.ts";

type Manifest = {
  readonly mediaType?: string;
  readonly manifests?: readonly { readonly platform?: { readonly os?: string; readonly architecture?: string } }[];
};

const TYPE = "application/vnd.oci.image";

/** The same for an image that was loaded on a node, and may be in no registry. */
export const loadedImageToDocker = ({ digest, config }: InspectImageResponse): object => {
  const { os, architecture } = JSON.parse(config) as { os?: string; architecture?: string };
  return {
    Descriptor: { mediaType: `${TYPE}.manifest.v1+json`, digest, size: 0 },
    Platforms: os && architecture ? [{ os, architecture }] : [],
  };
};

/** What a registry has for an image: its digest, and its platforms. */
export const distributionToDocker = ({ digest, manifest, platforms }: GetManifestResponse): object => {
  const { mediaType, manifests } = JSON.parse(manifest.toString()) as Manifest;
  const type = mediaType ?? `${TYPE}.${manifests === undefined ? "manifest" : "index"}.v1+json`;
  return {
    Descriptor: { mediaType: type, digest, size: manifest.length },
    // Attestations have no platform.
    Platforms:
      manifests?.flatMap(({ platform }) => (platform?.os === "unknown" ? [] : (platform ?? []))) ??
      platforms?.items ??
      [],
  };
};
