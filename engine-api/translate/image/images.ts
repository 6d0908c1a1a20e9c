// Images in Docker's JSON.
import type { ImageConfiguration } from "#engine-api/translate/image/config.ts";
import type { Image } from "#proto/gen/node.ts";
import { splitName } from "#specs/image-filters.ts";

/** Docker's clients read these fields without checking whether they are there. */
const EMPTY_CONFIG = {
  Hostname: "",
  Domainname: "",
  User: "",
  AttachStdin: false,
  AttachStdout: false,
  AttachStderr: false,
  Tty: false,
  OpenStdin: false,
  StdinOnce: false,
  Env: null,
  Cmd: null,
  Image: "",
  Volumes: null,
  WorkingDir: "",
  Entrypoint: null,
  OnBuild: null,
  Labels: null,
};

/** The names with digests, under which registries have the image. */
const repoDigests = ({ pulledNames, indexDigests, digest, repoDigests: recorded }: Image): string[] => {
  const pulled = pulledNames.map((name) => `${splitName(name).repository}@${indexDigests.at(-1) ?? digest}`);
  return [...new Set([...recorded, ...pulled])];
};

const secondsOf = (ms: number): number => Math.floor(ms / 1_000);
const timeOf = (ms: number): string => new Date(ms).toISOString();

/** Older clients only show an image without names if it has placeholders instead. */
const FIRST_WITHOUT_PLACEHOLDERS = 43;

const namesOf = (image: Image, version: number) =>
  image.names.length + image.repoDigests.length === 0 && version < FIRST_WITHOUT_PLACEHOLDERS
    ? { RepoTags: ["<none>:<none>"], RepoDigests: ["<none>@<none>"] }
    : { RepoTags: image.names.toSorted(), RepoDigests: repoDigests(image) };

/** An item of `GET /images/json`. */
export const imageSummary = (image: Image, version: number) => ({
  Id: image.digest,
  ParentId: image.parent,
  ...namesOf(image, version),
  Created: secondsOf(image.createdAt),
  Size: image.sizeBytes,
  VirtualSize: image.sizeBytes,
  // -1: not counted.
  SharedSize: -1,
  Labels: image.labels,
  Containers: -1,
});

export type ImageSummary = ReturnType<typeof imageSummary>;

/** The answer of `GET /images/{name}/json`. */
export const imageDetails = (image: Image, configuration: ImageConfiguration) => {
  const config = { ...EMPTY_CONFIG, ...configuration.config };
  return {
    Id: image.digest,
    RepoTags: image.names.toSorted(),
    RepoDigests: repoDigests(image),
    Parent: image.parent,
    Comment: configuration.comment ?? "",
    Created: configuration.created ?? timeOf(image.createdAt),
    DockerVersion: "",
    Author: configuration.author ?? "",
    Config: config,
    // docker-compose 1 reads the volumes from here when it creates a container again. API 1.45 has removed the field.
    ContainerConfig: config,
    Architecture: configuration.architecture ?? "",
    ...(configuration.variant && { Variant: configuration.variant }),
    Os: configuration.os ?? "linux",
    Size: image.sizeBytes,
    VirtualSize: image.sizeBytes,
    GraphDriver: { Name: "overlay2", Data: null },
    RootFS: { Type: "layers", Layers: configuration.rootfs?.diff_ids ?? [] },
    Metadata: { LastTagTime: "0001-01-01T00:00:00Z" },
  };
};

/** The answer of `GET /images/{name}/history`, last step first. */
export const imageHistory = (image: Image, { history }: ImageConfiguration) => {
  // The history of a base image may be missing.
  const count = (history ?? []).filter((step) => !step.empty_layer).length;
  const sizes = image.layerSizes.map(({ sizeBytes }) => sizeBytes).slice(-count);
  const steps = (history ?? []).map((step) => ({
    Id: "<missing>",
    Created: secondsOf(Date.parse(step.created ?? "") || 0),
    CreatedBy: step.created_by ?? "",
    Tags: null as readonly string[] | null,
    Size: step.empty_layer ? 0 : (sizes.shift() ?? 0),
    Comment: step.comment ?? "",
  }));
  const last = steps.pop();
  if (last === undefined) return [];
  return [{ ...last, Id: image.digest, Tags: image.names }, ...steps.reverse()];
};
