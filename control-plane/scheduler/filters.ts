// The filter pipeline of the scheduler. A node must be accepted by all filters. If no node is, each filter explains which
// nodes it rejects. Fixed filters depend on the node and the spec only and run once per group of tasks. Counting filters
// depend on earlier placements and run again for every task.

import { naturalOrder } from "#base/text/natural-order.ts";
import { canonicalName, hasCopy, imagesOn } from "#control-plane/state/node-images.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { bridgeOptions, parentFor } from "#net/model/driver-options.ts";
import { driverProperties } from "#net/model/drivers.ts";
import { vlanOf } from "#net/model/ifname.ts";
import {
  type Network,
  type Node,
  NodeAvailability,
  type PortConfig,
  PullPolicy,
  type TaskSpec,
} from "#proto/gen/types.ts";
import { DEBUG_LABEL } from "#proto/model/container.ts";
import { isLocalImage } from "#proto/model/image.ts";
import { isReady } from "#proto/model/node.ts";
import { nodeName, objectName } from "#proto/model/object-names.ts";
import { awaitsTunnel } from "#proto/model/tunnel.ts";
import { type UsedImage, usedImages, withoutDigest } from "#proto/model/used-images.ts";
import { matchesConstraints, matchesPlatforms, platformsText } from "#specs/constraint.ts";
import { encryptionObstacle, isEncrypted } from "#specs/network/encrypted-network.ts";
import { hasAddress } from "#specs/network/ports.ts";
import type { Candidate } from "./candidate.ts";
import { missingCapability } from "./capabilities.ts";
import { onlyLacksAddress } from "./degraded.ts";
import { portsText } from "./host-ports.ts";

type MissingImage = {
  readonly name: string;
  readonly digest: string;
  /** The ids of the nodes that have it, but are not ready. */
  readonly holders: ReadonlySet<string>;
  readonly otherBuildOn: Node | undefined;
};

/** The requirements of a group of tasks. */
export type Wanted = {
  readonly spec: TaskSpec;
  /** Empty for a standalone container. */
  readonly serviceName: string;
  /** Ports in mode host. */
  readonly ports: readonly PortConfig[];
  /** The node of a standalone container, as in `homeOf`. */
  readonly home?: string;
  readonly userNamespace?: boolean;
  readonly networks: readonly Network[];
  /** The images that nodes can't get, see `missingImages`. */
  readonly missingImages: readonly MissingImage[];
  /** The ids of nodes that have another standalone container with the name of this one. */
  readonly namesakes: ReadonlySet<string>;
  /** The ids of nodes that have a network of their own with the bridge name of one of the networks. */
  readonly withSameBridge: ReadonlySet<string>;
  /** The name of a secret that the spec needs, and that no new container may get. */
  readonly removedSecret?: string | undefined;
};

export type Filter = {
  readonly name: string;
  accepts(candidate: Candidate, wanted: Wanted): boolean;
  /** Explains to users why this filter rejected these nodes, and what would help if that is not obvious. */
  explain(refused: readonly Candidate[], wanted: Wanted): string;
};

/** An explanation names nodes only if there are at most this many. */
const MOST_NAMED = 4;

/** Such as "node1, node2" or "20 nodes". Always in the same order, because every change of the text is written. */
const nodes = (refused: readonly Candidate[]): string =>
  refused.length > MOST_NAMED
    ? `${refused.length} nodes`
    : refused
        .map(({ node }) => nodeName(node))
        .sort(naturalOrder)
        .join(", ");

/** The node is neither paused nor drained. */
export const isActive = ({ spec }: Node): boolean => (spec?.availability ?? 0) <= NodeAvailability.ACTIVE;

/** The former nodes of a restored cluster look ready until they have missed their heartbeats. */
export const isPresent = (node: Node): boolean => isReady(node) && node.missingSince === undefined;

export const available: Filter = {
  name: "available",
  accepts: ({ node }, { spec, home }) => {
    if (node.spec?.availability !== NodeAvailability.PAUSE) return isPresent(node) && isActive(node);
    // Operators pause a node in order to examine its tasks.
    return isPresent(node) && node.id === home && spec.container?.labels[DEBUG_LABEL] !== undefined;
  },
  explain: (refused) => `${nodes(refused)} not available for new tasks`,
};

/** A degraded node keeps its running tasks, but might fail to start new ones or to connect them to networks. */
const healthy: Filter = {
  name: "healthy",
  accepts({ node }, { home, networks }) {
    if ((node.description?.componentErrors.length ?? 0) === 0) return true;
    const needsAddress = networks.some(({ spec }) => driverProperties(spec?.driver).spansNodes);
    return node.id === home && onlyLacksAddress(node) && !needsAddress;
  },
  explain: (refused) => `the agent has failing components on ${nodes(refused)}: see tsctl node ls`,
};

const connected: Filter = {
  name: "tunnel",
  accepts: ({ node }, { home }) => node.id === home || !awaitsTunnel(node),
  explain: (refused) => `the tunnel has not worked yet on ${nodes(refused)}: see tsctl net tunnels`,
};

const image: Filter = {
  name: "image",
  accepts: ({ node }, { missingImages }) => missingImages.every(({ holders }) => holders.has(node.id)),
  explain(refused, { missingImages, serviceName }) {
    const names = missingImages.map(({ name }) => name).join(", ");
    const { name = "", digest = "", otherBuildOn } = missingImages.find((missing) => missing.otherBuildOn) ?? {};
    if (otherBuildOn === undefined)
      return `image ${names} is missing on ${nodes(refused)}: load it there with tsctl image load`;
    const update = `tsctl stack deploy or tsctl service update --image ${withoutDigest(name)} ${serviceName}`;
    const remedy = serviceName === "" ? "create the container again" : `use that one with ${update}`;
    return `no ready node has the build ${digest.slice(0, 19)} of ${name}, but ${nodeName(otherBuildOn)} has another build: ${remedy}`;
  },
};

const constraint: Filter = {
  name: "constraint",
  accepts: ({ node }, { spec }) => matchesConstraints(node, spec.placement?.constraints ?? []),
  explain: (refused, { spec }) =>
    (spec.placement?.constraints ?? [])
      .flatMap((text) => {
        const violating = refused.filter(({ node }) => !matchesConstraints(node, [text]));
        const [, label] = /^node\.labels\.(.+==.+)$/.exec(text) ?? [];
        const remedy = label
          ? `: label a node with tsctl node update --label-add ${label.replace("==", "=")} NODE`
          : "";
        return violating.length === 0 ? [] : [`${text} not satisfied on ${nodes(violating)}${remedy}`];
      })
      .join("; "),
};

const platform: Filter = {
  name: "platform",
  accepts: ({ node }) => (node.description?.os ?? "") === "" || node.description?.os === "linux",
  explain: (refused) => `${nodes(refused)} can't run Linux containers`,
};

const wantedPlatform: Filter = {
  name: "wanted-platform",
  accepts: ({ node }, { spec }) => matchesPlatforms(node, spec.placement?.platforms ?? []),
  explain: (refused, { spec }) =>
    `unsupported platform on ${nodes(refused)}: the service needs ${platformsText(spec.placement!.platforms)}`,
};

const name: Filter = {
  name: "name",
  accepts: ({ node }, { namesakes }) => !namesakes.has(node.id),
  explain: (refused) => `${nodes(refused)} already with a container of this name`,
};

const bridge: Filter = {
  name: "bridge",
  accepts: ({ node }, { withSameBridge }) => !withSameBridge.has(node.id),
  explain: (refused, { networks }) => {
    const named = networks.filter(({ spec }) => bridgeOptions(spec?.options ?? {}).name !== "").map(objectName);
    return `network ${named.join(", ")} is impossible on ${nodes(refused)}: another bridge there has its bridge name`;
  },
};

const missingAddresses = ({ description }: Node, ports: readonly PortConfig[]): string[] =>
  ports.map(({ hostIp }) => hostIp).filter((hostIp) => !hasAddress(description?.addresses, hostIp));

/** A container whose node the user has chosen is started there, and fails at once if the address is missing. */
const hostAddress: Filter = {
  name: "host-address",
  accepts: ({ node }, { ports, home }) => node.id === home || missingAddresses(node, ports).length === 0,
  explain: (refused, { ports }) => {
    const missing = new Set(refused.flatMap(({ node }) => missingAddresses(node, ports)));
    return `address ${[...missing].sort().join(", ")} of a published port is missing on ${nodes(refused)}`;
  },
};

/** No packet of an encrypted network may leave a node unencrypted, so nodes that can't encrypt get no tasks on it. */
const encryption: Filter = {
  name: "encryption",
  accepts: ({ node }, { networks }) => !networks.some(isEncrypted) || encryptionObstacle(node.description) === "",
  explain: (refused, { networks }) => {
    const names = networks.filter(isEncrypted).map(objectName).join(", ");
    const byObstacle = Map.groupBy(refused, ({ node }) => encryptionObstacle(node.description));
    return [...byObstacle]
      .map(([obstacle, of]) => `network ${names} can't be encrypted on ${nodes(of)}: ${obstacle}`)
      .join("; ");
  },
};

const capability: Filter = {
  name: "capability",
  accepts: ({ node }, wanted) => missingCapability(node, wanted) === "",
  explain: (refused, wanted) =>
    [...Map.groupBy(refused, ({ node }) => missingCapability(node, wanted))]
      .map(([missing, of]) => `${nodes(of)} ${missing}`)
      .sort()
      .join("; "),
};

/** Nodes report missing kernel features when they register. */
const network: Filter = {
  name: "network",
  accepts: ({ node }, { networks }) => networks.every((network) => supportsNetwork(node, network)),
  explain: (refused, { networks }) => {
    const names = networks.filter(({ spec }) => driverProperties(spec?.driver).needsParent).map(objectName);
    if (names.length === 0) return `the kernel of ${nodes(refused)} does not support a network of the service`;
    const problem = `${nodes(refused)} without a parent interface for network ${names.join(", ")}, or without its driver`;
    return `${problem}: see --opt parent@HOSTNAME=…`;
  },
};

/** Checks whether the node has the kernel features and, if needed, the parent interface for a network. */
const supportsNetwork = ({ description, spec: own }: Node, { spec }: Network): boolean => {
  const { kernelFeature, needsParent } = driverProperties(spec?.driver);
  const lacks = (capability: string): boolean => (description?.capabilities[capability] ?? "") !== "";
  if (lacks(kernelFeature)) return false;
  if (!needsParent) return true;
  const labels = { ...description?.engineLabels, ...own?.annotations?.labels };
  const parent = parentFor(spec!.options, { hostname: description?.hostname ?? "", labels });
  return parent !== undefined && !(vlanOf(parent) !== undefined && lacks("8021q"));
};

/** Whether the node's kernel lacks something that this network needs. Other obstacles disappear, such as a missing key. */
export const lacksNetwork = (node: Node, network: Network): boolean =>
  !supportsNetwork(node, network) || (isEncrypted(network) && (node.description?.capabilities.esp ?? "") !== "");

/** Rounds down to one decimal, because every change of the text is written to the state for every waiting task. */
const tenths = (value: number): number => Math.floor(Math.max(value, 0) * 10) / 10;
const cpusText = (nanoCpus: number): string => `${tenths(nanoCpus / 1e9)} CPUs`;
/** Such as "512 MiB of memory". */
export const memoryText = (bytes: number): string =>
  bytes < 2 ** 30
    ? `${Math.floor(Math.max(bytes, 0) / 2 ** 20)} MiB of memory`
    : `${tenths(bytes / 2 ** 30)} GiB of memory`;

/** Explains that no node has enough of one resource. Empty if some node has enough of it. */
const shortage = (
  refused: readonly Candidate[],
  key: "freeCpus" | "freeMemory",
  wanted: number,
  text: (amount: number) => string,
): string[] => {
  const most = refused.reduce((a, b) => (b[key] > a[key] ? b : a));
  if (wanted <= Math.max(most[key], 0)) return [];
  return [`${text(wanted)} requested, at most ${text(most[key])} free (${nodeName(most.node)})`];
};

const resources: Filter = {
  name: "resources",
  accepts: ({ freeCpus, freeMemory }, { spec }) =>
    (spec.reservations?.nanoCpus ?? 0) <= Math.max(freeCpus, 0) &&
    (spec.reservations?.memoryBytes ?? 0) <= Math.max(freeMemory, 0),
  explain: (refused, { spec }) => {
    const { nanoCpus = 0, memoryBytes = 0 } = spec.reservations ?? {};
    const lacking = [
      ...shortage(refused, "freeCpus", nanoCpus, cpusText),
      ...shortage(refused, "freeMemory", memoryBytes, memoryText),
    ];
    const both = `no node has ${cpusText(nanoCpus)} and ${memoryText(memoryBytes)} free`;
    return `insufficient resources on ${nodes(refused)}: ${lacking.join(", ") || both}`;
  },
};

const genericResources: Filter = {
  name: "generic-resources",
  accepts: ({ generic }, { spec }) =>
    (spec.reservations?.generic ?? []).every(({ kind, count }) => count <= generic.count(kind)),
  explain: (refused, { spec }) => {
    const wanted = spec.reservations?.generic ?? [];
    const lacking = wanted.flatMap(({ kind, count: units }) => {
      const most = refused.reduce((a, b) => (b.generic.count(kind) > a.generic.count(kind) ? b : a));
      const free = most.generic.count(kind);
      return units <= free ? [] : [`${units} ${kind} requested, at most ${free} free (${nodeName(most.node)})`];
    });
    const all = `no node has ${wanted.map((resource) => `${resource.count} ${resource.kind}`).join(" and ")} free`;
    return `insufficient generic resources on ${nodes(refused)}: ${lacking.join(", ") || all}`;
  },
};

const hostPort: Filter = {
  name: "host-port",
  accepts: ({ ports: taken }, { ports }) => taken.choose(ports, 0) !== undefined,
  explain: (refused, { ports }) => `${portsText(ports)} in use on ${nodes(refused)}`,
};

const replicas: Filter = {
  name: "max-replicas",
  accepts: ({ serviceTasks }, { spec }) => {
    const most = spec.placement?.maxReplicasPerNode ?? 0;
    return most === 0 || serviceTasks < most;
  },
  explain: (refused) =>
    `max replicas per node limit reached on ${nodes(refused)}: add a node, or allow more replicas per node`,
};

const antiAffinity: Filter = {
  name: "avoid",
  accepts: ({ tenants }, wanted) => tenants.conflictWith(wanted) === undefined,
  explain: (refused, wanted) => {
    const textOf = ({ tenants }: Candidate): string => {
      const { avoider, avoided } = tenants.conflictWith(wanted)!;
      return avoider === wanted.serviceName
        ? `it avoids ${avoided}, which runs`
        : `it is avoided by ${avoider}, which runs`;
    };
    return [...Map.groupBy(refused, textOf)]
      .map(([text, of]) => `${text} on ${nodes(of)}`)
      .sort()
      .join("; ");
  },
};

const secret: Filter = {
  name: "secret",
  accepts: (_, { removedSecret }) => removedSecret === undefined,
  explain: (_, { removedSecret }) =>
    `secret ${removedSecret} was removed, and this replica needs it until it is updated`,
};

/** Filters run in this order. */
export const fixedFilters: readonly Filter[] = [
  available,
  secret,
  healthy,
  connected,
  image,
  constraint,
  platform,
  wantedPlatform,
  name,
  network,
  bridge,
  hostAddress,
  encryption,
  capability,
];
export const countingFilters: readonly Filter[] = [resources, genericResources, hostPort, replicas, antiAffinity];
export const allFilters: readonly Filter[] = [...fixedFilters, ...countingFilters];

/** Whether the node has all images of a task. */
export const hasImages = (tx: ReadTx, node: Node, { container }: TaskSpec): boolean =>
  container === undefined || usedImages(container).every((image) => hasImage(tx, node, image));

/** The images of a task that nodes can get neither from a ready node nor from a registry. */
export const missingImages = (tx: ReadTx, { container }: TaskSpec): MissingImage[] => {
  const nodes = (): IteratorObject<Node> => Iterator.from(tx.all("node"));
  const isOnlyOnNodes = ({ image, imageDigest, pullPolicy }: UsedImage): boolean =>
    isLocalImage(image) ||
    pullPolicy === PullPolicy.PULL_NEVER ||
    (tx.get("tag", canonicalName(image))?.images ?? []).some(
      ({ digest, isCollectable, inRegistry }) => digest === imageDigest && isCollectable && !inRegistry,
    );
  const isAvailable = (used: UsedImage): boolean => nodes().some((node) => isReady(node) && hasImage(tx, node, used));
  return (container === undefined ? [] : usedImages(container))
    .filter((used) => isOnlyOnNodes(used) && !isAvailable(used))
    .map((used) => ({
      name: used.image,
      digest: used.imageDigest,
      holders: new Set(
        nodes()
          .filter((node) => hasImage(tx, node, used))
          .map(({ id }) => id),
      ),
      otherBuildOn: nodes().find(
        (node) => isReady(node) && hasImage(tx, node, { image: withoutDigest(used.image), imageDigest: "" }),
      ),
    }));
};

/**
 * Checks whether the node has the image. It compares the digest that was pinned when the service was created, or the
 * name if there is none. The default tag is "latest".
 */
const hasImage = (
  tx: ReadTx,
  node: Node,
  { image: name, imageDigest: digest }: Pick<UsedImage, "image" | "imageDigest">,
): boolean => {
  if (digest !== "") return hasCopy(tx, node, digest);
  const tagged = /:[^/]*$/.test(name) ? name : `${name}:latest`;
  return imagesOn(tx, node, canonicalName(name)).some(
    (found) => found.names.includes(tagged) || found.names.includes(name) || found.digest === name,
  );
};
