// Translates containers for `GET /containers/json`, which `docker ps` uses.

import { commandOf } from "#engine-api/translate/container/command.ts";
import {
  containerLabels,
  containerName,
  dockerMounts,
  exposedPorts,
  hostAddresses,
  type Networks,
  networkAddresses,
  networkMode,
} from "#engine-api/translate/container/parts.ts";
import { statusText, withHeldAddresses } from "#engine-api/translate/container/state.ts";
import type { ImageConfig } from "#engine-api/translate/image/config.ts";
import type { Task } from "#proto/gen/types.ts";
import { commandText, containerState } from "#proto/model/container.ts";
import { containerId } from "#proto/model/container-id.ts";
import { isStandalone } from "#proto/model/task.ts";
import { defaultLinks } from "#specs/container/links.ts";
import { protocolName } from "#specs/network/ports.ts";

/** What the containers of a list refer to. */
export type Surroundings = {
  readonly networks: Networks;
  /** By digest. */
  readonly images: ReadonlyMap<string, ImageConfig>;
  /** The digests that the image names of standalone containers mean now. Undefined for a name that no image has. */
  readonly namedImages?: ReadonlyMap<string, string | undefined>;
  /** Paths of the named volumes on the node. */
  readonly volumes: ReadonlyMap<string, string>;
  /** Ms since the epoch. */
  readonly now: number;
};

type PortSummary = {
  readonly IP?: string;
  readonly PrivatePort: number;
  readonly PublicPort?: number;
  readonly Type: string;
};

const portSummaries = (task: Task, image: ImageConfig): PortSummary[] => {
  if (!["running", "paused"].includes(containerState(task))) return [];
  const published = task.ports.filter((port) => port.published > 0);
  const exposed = exposedPorts(task.spec!.container!, image).flatMap((key) => {
    const [port, Type = ""] = key.split("/");
    const PrivatePort = Number(port);
    const isPublished = published.some((p) => p.target === PrivatePort && protocolName(p.protocol) === Type);
    return isPublished ? [] : [{ PrivatePort, Type }];
  });
  return [
    ...published.flatMap((port) =>
      hostAddresses(port).map((IP) => ({
        IP,
        PrivatePort: port.target,
        PublicPort: port.published,
        Type: protocolName(port.protocol),
      })),
    ),
    ...exposed,
  ];
};

/** The other names that containers have by links, such as "/web/db", by their own names. */
export const linkNames = (tasks: readonly Task[], networks: Networks): ReadonlyMap<string, readonly string[]> => {
  const names = new Map<string, string[]>();
  for (const task of tasks)
    for (const [alias, name] of Object.entries(defaultLinks(task, networks) ?? {}))
      names.set(name, [...(names.get(name) ?? []), `/${task.name}/${alias}`]);
  return names;
};

/**
 * The image as the user has named it, or its id if the name does not mean it any more. Services and `tsctl run` may have got their
 * image from another node, without its name.
 */
const shownImage = (task: Task, namedImages: Surroundings["namedImages"]): string => {
  const { image, imageDigest, dockerSettings } = task.spec!.container!;
  if (!isStandalone(task) || imageDigest === "" || !namedImages?.has(image)) return image;
  const digest = namedImages.get(image);
  const isStale = digest === undefined ? dockerSettings !== "" : digest !== imageDigest;
  return isStale ? imageDigest : image;
};

/** @param otherNames from `linkNames` */
export const containerSummary = (
  task: Task,
  { networks, images, namedImages, volumes, now }: Surroundings,
  otherNames: readonly string[] = [],
) => {
  const container = task.spec!.container!;
  const image = images.get(container.imageDigest) ?? {};
  const { entrypoint, args } = commandOf(container, image);
  return {
    Id: containerId(task.id),
    Names: [`/${containerName(task)}`, ...otherNames],
    Image: shownImage(task, namedImages),
    ImageID: container.imageDigest,
    Command: commandText([...entrypoint, ...args]),
    Created: Math.floor((task.meta?.createdAt ?? 0) / 1_000),
    Ports: portSummaries(task, image),
    Labels: { ...image.Labels, ...containerLabels(task) },
    State: containerState(task),
    Status: statusText(task, now),
    HostConfig: { NetworkMode: networkMode(task, networks) },
    NetworkSettings: { Networks: networkAddresses(withHeldAddresses(task), networks) },
    Mounts: dockerMounts(container.mounts, volumes),
  };
};
