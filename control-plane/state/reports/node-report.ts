// Validates what nodes report about themselves. A worker may be broken or compromised, so its reports must not be able
// to stop other nodes, fill the replicated state, or send control sequences to an administrator's terminal. Invalid
// items are dropped and listed for the user; the valid ones are kept.

import { attempt } from "#base/attempt.ts";
import type { ErrorInfo } from "#base/coded-text.ts";
import { fieldError } from "#base/errors.ts";
import { withPort } from "#base/text/host-port.ts";
import { blockOf, formatBlock, readBlock } from "#net/ipam/prefix.ts";
import { specialUse } from "#net/ipam/special-use.ts";
import { canonicalAddress, familyOf, formatIpv4, parseAddress } from "#net/model/cidr.ts";
import { WIREGUARD_KEY } from "#net/model/wireguard.ts";
import type { LanAddress, TaskStatusUpdate } from "#proto/gen/dispatcher.ts";
import type { FloatingStatus } from "#proto/gen/floating.ts";
import type { ServiceLoad } from "#proto/gen/traffic.ts";
import type { TunnelReport } from "#proto/gen/tunnel.ts";
import type { CgroupFeatures } from "#proto/gen/types.ts";
import {
  type BackupSnapshot,
  type CommandResult,
  type DiskWarning,
  type EncryptionKey,
  type GenericResource,
  type Health,
  HealthState,
  type HostPort,
  type ImageTransfer,
  type NodeDescription,
  type NodeImage,
  PortProtocol,
  type PressureList,
  type ProxyStatus,
  type Resources,
  TaskState,
  type TaskStatus,
  type VolumeOwner,
  type VolumeRecord,
} from "#proto/gen/types.ts";
import { isImageVolumePath, MOST_IMAGE_VOLUMES } from "#proto/model/data.ts";
import { MOST_LISTENERS } from "#proto/model/task.ts";
import { MAX_OWNERS, MOST_DESCRIBED_VOLUMES, volumeId } from "#proto/model/volume-records.ts";
import { MOST_HOOKS } from "#specs/container/hooks.ts";
import { isVolumeName } from "#specs/container/mount-text.ts";
import { isGenericResource } from "#specs/generic-resources.ts";

/**
 * The maximum size of each list or map. A whole description is then well below the maximum size of a command (2 MiB).
 */
const LIST_BYTES = 128 << 10;
const MOST_REFUSED = 20;
export const MAX_REPORTED = { images: 2_000, volumes: MOST_DESCRIBED_VOLUMES, routeErrors: 200 } as const;
/**
 * The maximum number of statuses in a message. Agents send fewer, because they limit a message to 1 MiB of memory and a
 * status without texts takes about 140 bytes.
 */
export const MOST_STATUSES = 8_192;
export const MOST_NODE_ADDRESSES = 2_000;
/** Longer than any valid address or prefix. */
const ADDRESS_LENGTH = 64;
/** The maximum size of a task's `error` and `message`. */
const STATUS_BYTES = 1 << 10;
/** 4,096 CPUs and 1 PiB. Larger values are wrong and would attract tasks. */
const MOST_NANO_CPUS = 4_096e9;
const MOST_MEMORY = 2 ** 50;
const MOST_VERSIONS = 1_000_000;
/** The end of the year 9999 in ms. Later times can't be formatted. */
const LAST_TIME = 253_402_300_799_999;

const HOSTNAME = /^[a-zA-Z0-9][a-zA-Z0-9._-]{0,252}$/;
const WORD = /^[^\s\p{Cc}]+$/u;
const LABEL = /^[^\s=\p{Cc}]+$/u;
const DIGEST = /^[a-z0-9]+:[a-zA-Z0-9]+$/;
const CONTAINER_ID = /^[a-zA-Z0-9_.-]{0,128}$/;
const PROTOCOLS: ReadonlySet<number> = new Set([PortProtocol.TCP, PortProtocol.UDP, PortProtocol.SCTP]);

const utf8 = new TextEncoder();

/** Truncates a text to `bytes` bytes in UTF-8 without splitting a character. */
const cut = (text: string, bytes: number): string => {
  const encoded = utf8.encode(text.slice(0, bytes + 1));
  if (encoded.length <= bytes) return text;
  return new TextDecoder("utf-8", { ignoreBOM: true }).decode(encoded.subarray(0, bytes), { stream: true });
};

/** Replaces control characters except line breaks and tabs, because a terminal would interpret them. */
const printable = (text: string, bytes: number): string =>
  cut(text.slice(0, bytes + 1).replace(/(?![\n\t])\p{Cc}/gu, "\ufffd"), bytes);
const oneLine = (text: string, bytes: number): string =>
  printable(text.slice(0, bytes + 1).replace(/[\n\t]/g, " "), bytes);

const MAPPED = blockOf("::ffff:0:0/96");

/**
 * The canonical form of an address. IPv4-mapped IPv6 addresses (RFC 4291 section 2.5.5.2) become IPv4. Throws
 * RangeError.
 */
const readAddress = (text: string): string => {
  const dotted = /^::ffff:(\d+\.\d+\.\d+\.\d+)$/i.exec(text)?.[1];
  const address = canonicalAddress(dotted ?? text);
  const value = parseAddress(address);
  const isMapped = address.includes(":") && value >= MAPPED.first && value <= MAPPED.last;
  return isMapped ? formatIpv4(value & 0xffff_ffffn) : address;
};

const tryAddress = (text: string): string | undefined =>
  text.length > ADDRESS_LENGTH ? undefined : attempt(() => readAddress(text));

/**
 * Checks the address at which other nodes reach a node, and returns its canonical form. All other nodes send packets to
 * it, so it must be a unicast address of a host. Throws TswarmError `invalid`.
 */
export const checkNodeAddress = (given: string): string => {
  const remedy = "Choose an address of this node with --advertise-addr";
  const address = tryAddress(given);
  if (address === undefined) throw fieldError("invalid", "addr", `${quote(given)} is not an IP address`, remedy);
  const special = specialUse(address);
  if (special === undefined) return address;
  throw fieldError("invalid", "addr", `${address} is ${special}, so other nodes can't reach this node there`, remedy);
};

/**
 * Checks the "host:port" at which other managers and all agents reach a manager, and returns its canonical form. Throws
 * TswarmError `invalid`, or `conflict` if another one of the `managers` has the same address.
 */
export const checkManagerAddress = (
  nodeId: string,
  given: string,
  managers: readonly { readonly nodeId: string; readonly addr: string }[],
): string => {
  const [, host = "", port = ""] = /^(.*):(\d{1,5})$/.exec(given) ?? [];
  const address = checkNodeAddress(host.replace(/^\[(.*)\]$/, "$1"));
  const remedy = "Choose an address of this manager with --advertise-addr";
  if (Number(port) < 1 || Number(port) > 65_535)
    throw fieldError("invalid", "addr", `${quote(given)} has no port from 1 to 65535`, remedy);
  const written = withPort(address, Number(port));
  const other = managers.find((manager) => manager.addr === written && manager.nodeId !== nodeId);
  if (other !== undefined)
    throw fieldError(
      "conflict",
      "addr",
      `${written} is already the address of manager ${other.nodeId}`,
      `${remedy}. If this host was that manager before, demote and remove it first (tsctl node demote, tsctl node rm)`,
    );
  return written;
};

/** The address from which a connection comes; "" if it is not known. @param connection "host:port" of the client */
export const callerAddress = (connection: string): string => tryAddress(connection.replace(/^\[|\]?:\d+$/g, "")) ?? "";

/** Checks whether a connection comes from this address. @param connection "host:port" of the client */
export const comesFrom = (connection: string, address: string): boolean => callerAddress(connection) === address;

/**
 * The network from which a connection comes: a /64, or a /24 for IPv4. One client may have all of its addresses.
 * @param connection "host:port" of the client
 */
export const networkOf = (connection: string): string => {
  const address = tryAddress(connection.replace(/:\d+$/, ""));
  const block = address === undefined ? undefined : readBlock(`${address}/${address.includes(":") ? 64 : 24}`);
  return block === undefined ? "unknown" : formatBlock(block);
};

const QUOTED = 80;

/** Formats the beginning of a value. The rest of long texts and lists is not processed at all. */
const quote = (value: unknown): string => {
  const shorten = (_: string, part: unknown): unknown =>
    typeof part === "string" || Array.isArray(part) ? part.slice(0, QUOTED) : part;
  return oneLine(JSON.stringify(value, shorten) ?? "", QUOTED);
};

/** Reads fields and collects the values that were dropped, with the reasons. */
class Reader {
  readonly refused: string[] = [];
  /** The fields whose lists were too long. */
  readonly cut = new Set<string>();
  #more = 0;

  leaveOut(field: string, value: unknown, reason = "is not valid"): void {
    if (this.refused.length < MOST_REFUSED) this.refused.push(`${field}: ${quote(value)} ${reason}`);
    else this.#more++;
  }

  /** Whether it has left out more than the ends of long lists. */
  isInvalid(): boolean {
    return this.refused.length + this.#more > this.cut.size;
  }

  summary(): string[] {
    return this.#more === 0 ? this.refused : [...this.refused, `${this.#more} more`];
  }

  /** Returns "" if the text is not valid. */
  text(field: string, given: string, pattern: RegExp, bytes: number): string {
    if (given === "" || (given.length <= bytes && pattern.test(given) && utf8.encode(given).length <= bytes))
      return given;
    this.leaveOut(field, given);
    return "";
  }

  /** Returns 0 if the number is out of range. */
  count(field: string, given: number, most: number): number {
    if (Number.isSafeInteger(given) && given >= 0 && given <= most) return given;
    this.leaveOut(field, given, "is out of range");
    return 0;
  }

  /** Reads at most `most` items and LIST_BYTES bytes. Drops items for which `read` returns undefined. */
  list<T, R>(field: string, given: readonly T[], most: number, read: (item: T) => R | undefined): R[] {
    const accepted: R[] = [];
    let bytes = 0;
    const tooMany = (count: number): void => {
      this.cut.add(field);
      this.leaveOut(field, count, `of ${given.length} are too many`);
    };
    for (const [i, item] of given.slice(0, most).entries()) {
      const result = read(item);
      if (result === undefined) {
        this.leaveOut(field, item);
        continue;
      }
      bytes += utf8.encode(JSON.stringify(result)).length;
      if (bytes > LIST_BYTES) {
        tooMany(given.length - i);
        return accepted;
      }
      accepted.push(result);
    }
    if (given.length > most) tooMany(given.length - most);
    return accepted;
  }

  map<T extends string | number>(
    field: string,
    given: Readonly<Record<string, T>>,
    most: number,
    read: (value: T) => T,
  ): Record<string, T> {
    const entries = this.list(field, Object.keys(given), most, (key) =>
      // The key "__proto__" would be lost when the message is decoded.
      key.length <= 256 && LABEL.test(key) && key !== "__proto__" ? ([key, read(given[key]!)] as const) : undefined,
    );
    return Object.fromEntries(entries);
  }
}

const isDigest = (text: string): boolean => text.length <= 256 && DIGEST.test(text);

export const readImage = ({
  digest,
  names,
  sizeBytes,
  indexDigests,
  pulledNames,
  pushedNames,
}: NodeImage): NodeImage | undefined => {
  if (!isDigest(digest) || !Number.isSafeInteger(sizeBytes) || sizeBytes < 0) return undefined;
  const accepted = names.slice(0, 64).filter((name) => name.length <= 512 && WORD.test(name));
  return {
    digest,
    names: accepted,
    sizeBytes,
    indexDigests: indexDigests.slice(0, 16).filter(isDigest),
    pulledNames: accepted.filter((name) => pulledNames.includes(name)),
    pushedNames: accepted.filter((name) => pushedNames.includes(name)),
  };
};

/**
 * Rejects routes that cover more than a /8 (or a /16 for IPv6). VPN clients split the default route into such routes,
 * which say nothing about subnets. The default route itself is accepted here because every host has one; the caller
 * removes it.
 */
const readRoute = (text: string): string | undefined => {
  const block = text.length > ADDRESS_LENGTH ? undefined : readBlock(text);
  if (block === undefined) return undefined;
  const isPiece = block.length > 0 && block.length < (block.family === 4 ? 8 : 16);
  return isPiece ? undefined : formatBlock(block);
};

const isDefaultRoute = (route: string): boolean => route.endsWith("/0");

const readHostPort = ({ protocol, port, hostIp, owner }: HostPort): HostPort | undefined => {
  const address = hostIp === "" ? "" : tryAddress(hostIp);
  const isPort = Number.isInteger(port) && port > 0 && port < 65_536;
  if (address === undefined || !isPort || !PROTOCOLS.has(protocol)) return undefined;
  return { protocol, port, hostIp: address, owner: oneLine(owner, 256) };
};

const readFeatures = ({ oomKillDisable, diskWeight, deviceWeights }: CgroupFeatures): CgroupFeatures => ({
  oomKillDisable,
  diskWeight,
  deviceWeights,
});

const MOST_FLOATING = 64;

const readFloating = ({ addresses, since, problems, hookErrors }: FloatingStatus, read: Reader): FloatingStatus => ({
  addresses: read.list("floating.addresses", addresses, MOST_FLOATING, tryAddress),
  since: read.map("floating.since", since, MOST_FLOATING, (ms) =>
    read.count("floating.since", ms, Number.MAX_SAFE_INTEGER),
  ),
  problems: read.map("floating.problems", problems, MOST_FLOATING, (text) => oneLine(text, 512)),
  hookErrors: read.map("floating.hook_errors", hookErrors, MOST_FLOATING, (text) => oneLine(text, 1_024)),
});

const readDiskWarning = ({ path, spacePercent, inodePercent, since }: DiskWarning, read: Reader): DiskWarning => ({
  path: oneLine(path, 512),
  spacePercent: read.count("diskWarning.spacePercent", spacePercent, 100),
  inodePercent: read.count("diskWarning.inodePercent", inodePercent, 100),
  since: time(since),
});

const readPressures = ({ items }: PressureList): PressureList => ({
  items: items.slice(0, 16).map(({ resource, consumer, taskId, since }) => ({
    resource: oneLine(resource, 32),
    consumer: oneLine(consumer, 256),
    taskId: oneLine(taskId, 64),
    since: time(since),
  })),
});

/** X25519 keys have 32 bytes, and agents use salts of 16 bytes. */
const readKey = ({ epoch, publicKey, spiSalt, worn, behindNat }: EncryptionKey): EncryptionKey | undefined =>
  Number.isSafeInteger(epoch) && epoch > 0 && publicKey.length === 32 && spiSalt.length === 16
    ? { epoch, publicKey, spiSalt, worn, behindNat }
    : undefined;

const readGenericResource = ({ kind, count, names }: GenericResource): GenericResource | undefined =>
  names.length <= 1_000 && isGenericResource({ kind, count, names }) ? { kind, count, names } : undefined;

const readVolumeOwner = ({ volume, service, slot }: VolumeOwner): VolumeOwner | undefined =>
  isVolumeName(volume) && service.length <= 256 && WORD.test(service) && slot >>> 0 === slot
    ? { volume, service, slot }
    : undefined;

/** The valid parts of a record that this node has reported. */
export const readVolume = (nodeId: string, given: VolumeRecord): VolumeRecord | undefined => {
  const { name, hasOptions, isMissing } = given;
  if (!isVolumeName(name)) return undefined;
  const owners = given.owners
    .slice(0, MAX_OWNERS)
    .flatMap((owner) => readVolumeOwner({ ...owner, volume: name }) ?? []);
  return {
    id: volumeId(nodeId, name),
    meta: undefined,
    nodeId,
    name,
    owners,
    hasOptions,
    isMissing,
    stack: oneLine(given.stack, 64),
    createdAt: time(given.createdAt),
    usedAt: time(given.usedAt),
  };
};

/** The keys are hosts with paths, which may be longer than those of other maps, and may contain "=". */
const readProxy = ({ error, routeErrors }: ProxyStatus, read: Reader): ProxyStatus => {
  const entries = read.list("proxy.routeErrors", Object.keys(routeErrors), MAX_REPORTED.routeErrors, (key) =>
    key.length <= 2_048 && WORD.test(key) && key !== "__proto__" ? [key, oneLine(routeErrors[key]!, 512)] : undefined,
  );
  return { error: oneLine(error, 1 << 10), routeErrors: Object.fromEntries(entries) };
};

const readTunnel = ({ publicKey, hasConnected, silentNodes }: TunnelReport, read: Reader): TunnelReport => ({
  publicKey: read.text("tunnel.publicKey", publicKey, WIREGUARD_KEY, 44),
  hasConnected,
  silentNodes: read.list("tunnel.silentNodes", silentNodes, 2_000, (id) => (CONTAINER_ID.test(id) ? id : undefined)),
});

export type AcceptedDescription = {
  /** No correct agent would send it. Lists that are only too long don't count. */
  readonly isInvalid?: true;
  readonly description: NodeDescription;
  /** The dropped values with the reasons, for `Node.refused`. */
  readonly refused: string[];
};

/** Returns the valid parts of a description, within the limits above. Never throws. */
export const acceptDescription = (given: NodeDescription): AcceptedDescription => {
  const read = new Reader();
  const { resources } = given;
  const counted: Resources | undefined = resources && {
    nanoCpus: read.count("resources.nanoCpus", resources.nanoCpus, MOST_NANO_CPUS),
    memoryBytes: read.count("resources.memoryBytes", resources.memoryBytes, MOST_MEMORY),
    pids: read.count("resources.pids", resources.pids, Number.MAX_SAFE_INTEGER),
    generic: read.list("resources.generic", resources.generic, 100, readGenericResource),
  };
  const description: NodeDescription = {
    hostname: read.text("hostname", given.hostname, HOSTNAME, 253),
    os: read.text("os", given.os, WORD, 64),
    arch: read.text("arch", given.arch, WORD, 64),
    resources: counted,
    engineVersion: read.text("engineVersion", given.engineVersion, WORD, 128),
    kernel: read.text("kernel", given.kernel, WORD, 128),
    engineLabels: read.map("engineLabels", given.engineLabels, 256, (value) => oneLine(value, 1 << 10)),
    images: read.list("images", given.images, MAX_REPORTED.images, readImage),
    routes: read.list("routes", given.routes, 1_000, readRoute).filter((route) => !isDefaultRoute(route)),
    addresses: read.list("addresses", given.addresses, MOST_NODE_ADDRESSES, readRoute),
    volumeOwners: read.list("volumeOwners", given.volumeOwners, 2 * MAX_REPORTED.volumes, readVolumeOwner),
    capabilities: read.map("capabilities", given.capabilities, 256, (reason) => oneLine(reason, 512)),
    hostPorts: read.list("hostPorts", given.hostPorts, 1_000, readHostPort),
    portErrors: read.list("portErrors", given.portErrors, 200, (error) => oneLine(error, 512)),
    volumes: read.list("volumes", given.volumes, MAX_REPORTED.volumes, (name) =>
      isVolumeName(name) ? name : undefined,
    ),
    volumesWithOptions: read.list("volumesWithOptions", given.volumesWithOptions, MAX_REPORTED.volumes, (name) =>
      isVolumeName(name) ? name : undefined,
    ),
    volumeUses: read.map("volumeUses", given.volumeUses, 1_000, time),
    volumeStacks: read.map("volumeStacks", given.volumeStacks, MAX_REPORTED.volumes, (stack) => oneLine(stack, 64)),
    componentErrors: read.list("componentErrors", given.componentErrors, 50, (error) => oneLine(error, 512)),
    encryptionKeys: read.list("encryptionKeys", given.encryptionKeys, 8, readKey),
    ...(given.cgroupFeatures && { cgroupFeatures: readFeatures(given.cgroupFeatures) }),
    ...(given.floating && { floating: readFloating(given.floating, read) }),
    ...(given.containerMemoryBytes !== undefined && {
      containerMemoryBytes: read.count("containerMemoryBytes", given.containerMemoryBytes, MOST_MEMORY),
    }),
    ...(given.pressures && { pressures: readPressures(given.pressures) }),
    ...(given.diskWarning && { diskWarning: readDiskWarning(given.diskWarning, read) }),
    ...(given.proxy && { proxy: readProxy(given.proxy, read) }),
    ...(given.linkMac !== undefined && { linkMac: read.text("linkMac", given.linkMac, WORD, 128) }),
    ...(given.tunnel && { tunnel: readTunnel(given.tunnel, read) }),
    ...(given.addressMissing && { addressMissing: true }),
    ...(given.networkMounts && {
      networkMounts: {
        paths: read.list("networkMounts", given.networkMounts.paths, 100, (path) => oneLine(path, 512)),
      },
    }),
    ...(given.serverVolumes && {
      serverVolumes: {
        names: read.list("serverVolumes", given.serverVolumes.names, MAX_REPORTED.volumes, (name) =>
          isVolumeName(name) ? name : undefined,
        ),
      },
    }),
    ...(given.clusterVersion !== undefined && {
      clusterVersion: read.count("clusterVersion", given.clusterVersion, MOST_VERSIONS),
    }),
  };
  const dropped = read.cut.has("volumes") ? given.volumes.length - description.volumes.length : 0;
  const leftOut = read.count("volumesLeftOut", given.volumesLeftOut ?? 0, 2 ** 31) + dropped;
  if (leftOut > 0) description.volumesLeftOut = Math.min(leftOut, 2 ** 31);
  return { description, refused: read.summary(), ...(read.isInvalid() && { isInvalid: true }) };
};

/** The states that an agent may report. Only the control plane sets the others. */
const AGENT_STATES: ReadonlySet<number> = new Set(
  Object.values(TaskState).filter((state) => state >= TaskState.TASK_ASSIGNED && state <= TaskState.TASK_REJECTED),
);

/** The most results of health checks in a status, and the most bytes of the output of a check or hook. */
const MOST_RESULTS = 3;
const RESULT_BYTES = 512;
const HEALTH_STATES: ReadonlySet<number> = new Set(Object.values(HealthState));

const time = (at: number): number => (Number.isInteger(at) && at >= 0 && at <= LAST_TIME ? at : 0);

const acceptResults = (results: readonly CommandResult[], most: number): CommandResult[] =>
  results.slice(0, most).map(({ at, exitCode, output }) => ({
    at: time(at),
    exitCode,
    output: printable(output, RESULT_BYTES),
  }));

/** Changes of a service wait so much longer for its task. Specs may have no longer one either. */
const LONGEST_START_PERIOD_MS = 24 * 3_600_000;

const acceptHealth = ({ state, results, failingSince, startPeriodMs }: Health): Health => ({
  state: HEALTH_STATES.has(state) ? state : HealthState.HEALTH_NONE,
  results: acceptResults(results, MOST_RESULTS),
  ...(failingSince !== undefined && { failingSince: time(failingSince) }),
  ...(startPeriodMs !== undefined && { startPeriodMs: Math.min(amount(startPeriodMs), LONGEST_START_PERIOD_MS) }),
});

const amount = (given: number): number => (Number.isSafeInteger(given) ? given : 0);

const acceptTransfer = (given: ImageTransfer): ImageTransfer => ({
  image: oneLine(given.image, RESULT_BYTES),
  source: oneLine(given.source, RESULT_BYTES),
  fromNode: given.fromNode,
  receivedBytes: amount(given.receivedBytes),
  totalBytes: amount(given.totalBytes),
  at: time(given.at),
});

/** The words that fit into STATUS_BYTES together. */
const acceptWords = (words: readonly string[]): string[] => {
  const accepted: string[] = [];
  let left = STATUS_BYTES;
  for (const word of words) {
    if (left <= 0) break;
    const text = printable(word, left);
    accepted.push(text);
    left -= utf8.encode(text).length + 1;
  }
  return accepted;
};

const MOST_ARGS = 4;
const CODE_BYTES = 64;
const MOST_SECRET_IDS = 64;

/** Keeps unknown codes, because the agent may be newer. The arguments together are no longer than a text. */
const acceptInfo = ({ code, args }: ErrorInfo): ErrorInfo => {
  const names = Object.keys(args).slice(0, MOST_ARGS);
  const bytes = Math.floor(STATUS_BYTES / names.length);
  const accepted = names.map((name) => [oneLine(name, CODE_BYTES), printable(args[name]!, bytes)]);
  return { code: oneLine(code, CODE_BYTES), args: Object.fromEntries(accepted) };
};

const LISTENER = /^\d{1,5}\/(tcp|udp)$/;

const acceptStatus = (given: TaskStatus): TaskStatus | undefined => {
  if (!AGENT_STATES.has(given.state)) return undefined;
  const { state, at, exitCode, pid, containerId, health, run, restarts, startedAt, paused, postStart, preStop } = given;
  const { nodeRestarted, attempts, oomKills, transfer, files } = given;
  return {
    state,
    at: time(at),
    message: printable(given.message, STATUS_BYTES),
    error: printable(given.error, STATUS_BYTES),
    errorInfo: given.errorInfo && acceptInfo(given.errorInfo),
    warning: given.warning && oneLine(given.warning, STATUS_BYTES),
    restartReason: printable(given.restartReason, STATUS_BYTES),
    restartInfo: given.restartInfo && acceptInfo(given.restartInfo),
    exitCode,
    pid,
    containerId: CONTAINER_ID.test(containerId) ? containerId : "",
    health: health && acceptHealth(health),
    run,
    restarts,
    startedAt: time(startedAt),
    paused,
    postStart: acceptResults(postStart, MOST_HOOKS),
    preStop: acceptResults(preStop, MOST_HOOKS),
    imageCommand: acceptWords(given.imageCommand),
    nodeRestarted,
    draining: given.draining,
    vpnKey: WIREGUARD_KEY.test(given.vpnKey ?? "") ? given.vpnKey : undefined,
    oomKills: oomKills && { count: amount(oomKills.count), lastAt: time(oomKills.lastAt) },
    files: files && {
      specVersion: amount(files.specVersion),
      secretIds: files.secretIds.slice(0, MOST_SECRET_IDS).map((id) => oneLine(id, CODE_BYTES)),
      error: oneLine(files.error, STATUS_BYTES),
    },
    transfer: transfer && acceptTransfer(transfer),
    imageVolumes: given.imageVolumes && {
      paths: given.imageVolumes.paths.slice(0, MOST_IMAGE_VOLUMES).filter(isImageVolumePath),
    },
    listening: given.listening && {
      ports: given.listening.ports.slice(0, MOST_LISTENERS).filter((port) => LISTENER.test(port)),
    },
    attempts: attempts && { count: attempts.count, since: time(attempts.since) },
  };
};

/** The most networks of one task. */
const MOST_ADDRESSES = 64;

/** The address of a host with its prefix length, in canonical form. "" if it is not one, or of the other family. */
const readHostAddress = (text: string, family: 4 | 6): string => {
  const [, written = "", length = ""] = /^([\d.:a-f]{2,45})\/(\d{1,3})$/.exec(text) ?? [];
  const address = tryAddress(written);
  if (address === undefined || familyOf(address) !== family || specialUse(address) !== undefined) return "";
  return Number(length) > 0 && Number(length) <= (family === 4 ? 32 : 128) ? `${address}/${Number(length)}` : "";
};

const acceptAddress = ({ networkId, ipv4, ipv6 }: LanAddress): LanAddress => ({
  networkId,
  ipv4: readHostAddress(ipv4, 4),
  ipv6: readHostAddress(ipv6, 6),
});

/**
 * Drops updates with a state that an agent may not report, truncates long texts, and clears addresses that no container
 * can have. Never throws.
 */
export const acceptStatuses = (updates: readonly TaskStatusUpdate[]): TaskStatusUpdate[] =>
  updates.flatMap(({ taskId, status: given, addresses }) => {
    const status = given && acceptStatus(given);
    if (status === undefined) return [];
    return [{ taskId, status, addresses: addresses.slice(0, MOST_ADDRESSES).map(acceptAddress) }];
  });

/** The tags of a snapshot decide which others are removed, so a node adds only what the leader can't know. Throws `invalid`. */
export const acceptSnapshot = (asked: BackupSnapshot, { id, at, bytes, createdAt }: BackupSnapshot): BackupSnapshot => {
  if (!/^[0-9a-f]{8}$/.test(id))
    throw fieldError("invalid", "snapshot", `the node has reported the id ${quote(id)}`, "Check its version of restic");
  return { ...asked, id, bytes, at: time(at), createdAt: time(createdAt) };
};

export const acceptRate = (perSecond: number): number => (perSecond > 0 ? Math.min(perSecond, 1e9) : 0);

export const acceptLoad = (load: ServiceLoad): ServiceLoad => ({
  ...load,
  requestsPerSecond: acceptRate(load.requestsPerSecond),
  error: oneLine(load.error, 256),
});

export { time as acceptTime };
