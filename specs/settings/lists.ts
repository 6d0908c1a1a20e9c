// The types of settings that are lists or mappings.

import { ownValue } from "#base/own-value.ts";
import {
  type Device,
  type FileReference,
  type GenericResource,
  type Hook,
  Mount,
  type NetworkAttachmentConfig,
  type Platform,
  type PortConfig,
  type Ulimit,
} from "#proto/gen/types.ts";
import { isSamePlatform, parsePlatform, renderPlatform } from "#proto/model/platforms.ts";
import { plainConstraint } from "#specs/constraint.ts";
import { plainCapability } from "#specs/container/container.ts";
import { deviceProblem, parseDevice, renderDevice } from "#specs/container/devices.ts";
import { parseReference, renderReference } from "#specs/container/file-references.ts";
import { parseGpus, renderGpu } from "#specs/container/gpus.ts";
import { parseHook, renderHook } from "#specs/container/hooks.ts";
import { parseTmpfs, parseVolumeFlag } from "#specs/container/mount-text.ts";
import { hostEntry } from "#specs/container/resolver.ts";
import { parseUlimit, readUlimit, renderUlimit } from "#specs/container/ulimits.ts";
import { type FlagReader, flagItems } from "#specs/flags/amounts.ts";
import { parseMount, renderMount } from "#specs/flags/mounts.ts";
import { parseNetwork, renderNetwork } from "#specs/flags/networks.ts";
import { addPorts, matchesPort, parsePublish, renderPublish } from "#specs/flags/ports.ts";
import { parseReservation, renderGenericResource } from "#specs/generic-resources.ts";
import { formatSize, splitPair } from "#specs/quantities.ts";
import { isRouteText } from "#specs/route/text.ts";
import { ULIMIT } from "#specs/stack/keys.ts";
import { extraHosts, preferences } from "#specs/stack/lists.ts";
import { addIssue, entries, fields, items, pairs, sizeBytes, text, type Value } from "#specs/stack/reader.ts";
import { attachments } from "#specs/stack/service/attachments.ts";
import { stackDevices } from "#specs/stack/service/devices.ts";
import { stackGenericResources } from "#specs/stack/service/generic-resources.ts";
import { stackGpus } from "#specs/stack/service/gpus.ts";
import { stackHooks } from "#specs/stack/service/hooks.ts";
import { tmpfsMounts, volumes } from "#specs/stack/service/mounts.ts";
import { ports } from "#specs/stack/service/ports.ts";
import { usedFiles } from "#specs/stack/shared-files.ts";
import type { FlagContext, List, Placed } from "./setting.ts";

/** For settings whose value is an array. Flags append to it. */
export const arrayOf = <Item>(placeholder: string, key = placeholder) => ({
  shape: "list" as const,
  placeholder,
  key,
  items: (value: Item[]): readonly Item[] => value,
  of: (list: readonly Item[]): Item[] => [...list],
  add: (current: readonly Item[], added: readonly Item[]): Item[] => [...current, ...added],
});

/** For items that one field identifies: an added item replaces the one with the same value, and `--…-rm` takes that value. */
const keyedBy = <Item>(field: keyof Item): Pick<List<Item[], Item>, "add" | "removes"> => ({
  add: (current, added) => [...current.filter((old) => !added.some((item) => item[field] === old[field])), ...added],
  removes: (_, __, written) => (item) => item[field] === written,
});

/** Reads a flag with a parser that returns undefined for a wrong text. @param what completes "… is not" */
export const parsedBy =
  <Item>(parse: (written: string) => Item | undefined, what: string, example: string) =>
  ({ issues }: FlagReader, flag: string, written: string): Item[] => {
    const item = parse(written);
    if (item !== undefined) return [item];
    issues.push({ field: flag, reason: `"${written}" is not ${what}`, remedy: `Write it like "${example}"` });
    return [];
  };

const placed = (list: readonly Value[]): Placed<string>[] => list.map((at) => ({ item: text(at), at }));

/** A list of unique strings. */
export const texts = (placeholder: string): List<string[], string> => ({
  ...arrayOf(placeholder),
  json: "texts",
  fromFlag: (_, __, written) => [written],
  add: (current, added) => [...new Set([...current, ...added])],
  removes: (_, __, written) => (item) => item === written,
  fromStack: (v) => placed(items(v)),
  render: (item) => item,
});

export const capabilities: List<string[], string> = {
  ...texts("<capability>"),
  removes: (_, __, written) => (item) => plainCapability(item) === plainCapability(written),
};

/** Whitespace around the operator is ignored when constraints are compared. */
export const constraints: List<string[], string> = {
  ...texts("<expression>"),
  removes: (_, __, written) => (item) => plainConstraint(item) === plainConstraint(written),
};

/** A list for which stack files may contain a single string instead. */
export const textOrList = (placeholder: string): List<string[], string> => ({
  ...texts(placeholder),
  fromStack: (v) => placed(v?.node.kind === "text" && !v.node.isNull ? [v] : items(v)),
});

const spreadOf = parsedBy((written) => /^spread=(.+)/s.exec(written)?.[1], "a preference", "spread=node.labels.dc");

export const spread: List<string[], string> = {
  ...texts("<spread=label>"),
  fromFlag: spreadOf,
  removes: (read, flag, written) => {
    const [removed] = spreadOf(read, flag, written);
    return (item) => item === removed;
  },
  fromStack: preferences,
  render: (item) => `spread=${item}`,
};

const platformOf = parsedBy(parsePlatform, "os/architecture", "linux/arm64");

const isAmong = (list: readonly Platform[]) => (item: Platform) => list.some((other) => isSamePlatform(item, other));

/** Stack files have no such list: their key `platform` is a constraint. */
export const platforms: List<Platform[], Platform> = {
  ...arrayOf("<os/arch>"),
  fromFlag: platformOf,
  add: (current, added) => [...current.filter((item) => !isAmong(added)(item)), ...added],
  removes: (read, flag, written) => isAmong(platformOf(read, flag, written)),
  fromStack: () => [],
  render: renderPlatform,
};

export const hosts: List<string[], string> = {
  ...texts("<name:address>"),
  fromFlag: parsedBy(hostEntry, "name:address", "db:10.0.0.5"),
  // A name without an address removes all entries of the name, as in Docker.
  removes: (_, __, written) => (host) => host === written || host.startsWith(`${written}:`),
  fromStack: extraHosts,
};

/** In stack files, a mapping from the name to a number or to `soft` and `hard`. */
export const ulimits: List<Ulimit[], Ulimit> = {
  ...arrayOf("<name=soft:hard>", "<name>"),
  ...keyedBy<Ulimit>("name"),
  json: "ulimits",
  fromFlag: ({ issues }, flag, written) => readUlimit(flag, written, issues),
  fromStack: (value) =>
    entries(value).flatMap(([name, at]) => {
      const given = at.node.kind === "mapping" ? fields(at, ULIMIT) : { soft: at };
      const limits = [given.soft, given.hard].filter((limit) => limit !== undefined).map(text);
      const item = parseUlimit(`${name}=${limits.join(":")}`);
      if (item === undefined) addIssue(at, "is not a limit", "Write a number, or soft and hard");
      return item === undefined ? [] : [{ item, at }];
    }),
  render: renderUlimit,
};

export const devices: List<Device[], Device> = {
  ...arrayOf("<path>", "<target>"),
  ...keyedBy<Device>("target"),
  fromFlag: ({ issues }, flag, written) => flagItems(issues, flag, parseDevice(written) ?? deviceProblem(written)),
  fromStack: stackDevices,
  render: renderDevice,
};

export const gpus: List<Device[], Device> = {
  ...devices,
  placeholder: "<gpus>",
  fromFlag: ({ issues }, flag, written) => {
    const found = parseGpus(written);
    if (found === undefined)
      issues.push({ field: flag, reason: `"${written}" are no GPUs`, remedy: 'Write "all", "2" or "device=0,1"' });
    return found ?? [];
  },
  fromStack: stackGpus,
  render: renderGpu,
};

/** They run in this order, so the same command may occur twice. */
export const hooks: List<Hook[], Hook> = {
  ...arrayOf("<hook>"),
  fromFlag: (read, flag, written) => [parseHook(read, flag, written)],
  removes: (read, flag, written) => {
    const removed = renderHook(parseHook(read, flag, written));
    return (hook) => renderHook(hook) === removed;
  },
  fromStack: stackHooks,
  render: renderHook,
};

/** One flag may contain several resources, separated by commas. */
export const genericResources: List<GenericResource[], GenericResource> = {
  ...arrayOf("<kind=n>", "<kind>"),
  ...keyedBy<GenericResource>("kind"),
  // Docker's form "gpu=1" works too.
  removes: (_, __, written) => (item) => item.kind === splitPair(written)[0],
  fromFlag: ({ issues }, flag, written) =>
    written.split(",").flatMap((text) => {
      const resource = parseReservation(text);
      if (resource !== undefined) return [resource];
      const remedy = 'Write it like "gpu=1". The managers choose the units';
      issues.push({ field: flag, reason: `"${text}" is not a number of resources`, remedy });
      return [];
    }),
  fromStack: stackGenericResources,
  render: renderGenericResource,
};

const references = (kind: "secrets" | "configs"): List<FileReference[], FileReference> => ({
  ...arrayOf("<name>"),
  ...keyedBy<FileReference>("target"),
  removes: (_, __, written) => (item) => item.name === written,
  fromFlag: (read, flag, written) => [parseReference(read, flag, written)],
  fromStack: usedFiles(kind),
  render: renderReference,
});
export const secrets = references("secrets");
export const configs = references("configs");

type Pair = readonly [key: string, value: string];
/** Returns the value of a key that was written without one. Undefined leaves the key out. */
type Inherit = (key: string, env: FlagContext["env"]) => string | undefined;

const pairList = (placeholder: string, inherit: Inherit): List<Record<string, string>, Pair> => ({
  shape: "list",
  placeholder,
  key: "<key>",
  json: "map",
  items: Object.entries,
  of: Object.fromEntries,
  fromFlag: ({ issues }, flag, written, { env }) => {
    const [key, value] = splitPair(written);
    if (key === "")
      issues.push({ field: flag, reason: `"${written}" has no name`, remedy: "Write it like name=value" });
    const given = written.includes("=") ? value : inherit(key, env);
    return key === "" || given === undefined ? [] : [[key, given]];
  },
  // If a key occurs several times, the last value is used.
  add: (current, added) => [...current, ...added],
  removes:
    (_, __, written) =>
    ([key]) =>
      key === written,
  fromStack: (v, { env }) => Object.entries(pairs(v, (key) => inherit(key, env))).map((item) => ({ item, at: v })),
  render: (pair) => pair.join("="),
});

/** A mapping in which a key alone has an empty value. */
export const mapping = (placeholder: string) => pairList(placeholder, () => "");
/**
 * Environment variables. A name alone takes the value from the user's environment, and is left out if it has none
 * there.
 */
export const environment = pairList("<name=value>", (key, env) => ownValue(env, key));

export const mounts: List<Mount[], Mount> = {
  ...arrayOf("<mount>", "<target>"),
  ...keyedBy<Mount>("target"),
  fromFlag: ({ issues }, flag, written) => [parseMount(flag, written, issues)],
  fromStack: volumes,
  render: renderMount,
};

/** Volumes and bind mounts in the format of `docker run -v`. */
export const shortMounts: List<Mount[], Mount> = {
  ...mounts,
  placeholder: "<source:target>",
  fromFlag: ({ issues }, flag, written) => flagItems(issues, flag, parseVolumeFlag(written)),
  // Keep the mounts of other flags, because --volume, --tmpfs and --mount fill the same list.
  add: (current, added) => [...current, ...added],
  render: ({ source, target, readOnly, noCopy }) => {
    const options = [...(readOnly ? ["ro"] : []), ...(noCopy ? ["nocopy"] : [])].join(",");
    return [source, target, options].filter((part) => part !== "").join(":");
  },
};

export const tmpfs: List<Mount[], Mount> = {
  ...shortMounts,
  placeholder: "<path>",
  fromFlag: ({ issues }, flag, written) => flagItems(issues, flag, parseTmpfs(written)),
  fromStack: tmpfsMounts,
  render: ({ target, tmpfsSizeBytes }) =>
    `${target}${tmpfsSizeBytes === 0 ? "" : `:size=${formatSize(tmpfsSizeBytes)}`}`,
};

const shmMount = (bytes: number | undefined): Mount[] =>
  bytes === undefined ? [] : [Mount.fromPartial({ type: "tmpfs", target: "/dev/shm", tmpfsSizeBytes: bytes })];

/** The size of /dev/shm. A mount with this size covers the default one. */
export const shmSize: List<Mount[], Mount> = {
  ...shortMounts,
  placeholder: "<size>",
  fromFlag: (read, flag, written) => shmMount(read.size(flag, written)),
  fromStack: (v) => shmMount(sizeBytes(v)).map((item) => ({ item, at: v })),
  render: ({ tmpfsSizeBytes }) => formatSize(tmpfsSizeBytes),
};

/**
 * Returns a function that checks whether an attachment belongs to a network. Stored attachments contain the id instead.
 */
const isOn = (written: string, { networkId }: FlagContext) => {
  const id = networkId?.(written);
  return ({ target }: NetworkAttachmentConfig): boolean => target === written || target === id;
};

export const networks: List<NetworkAttachmentConfig[], NetworkAttachmentConfig> = {
  ...arrayOf("<network>"),
  fromFlag: ({ issues }, flag, written) => [parseNetwork(flag, written, issues)],
  add: (current, added, { issues }, flag, context) => {
    const out = [...current];
    for (const wanted of added) {
      if (out.some(isOn(wanted.target, context)))
        issues.push({
          field: flag,
          reason: `the service is already attached to "${wanted.target}"`,
          remedy: "Specify each network only once",
        });
      out.push(wanted);
    }
    return out;
  },
  removes: (_, __, written, context) => isOn(written, context),
  fromStack: (v, { service, networks: names }) => attachments(v, service, names),
  render: renderNetwork,
};

export const published: List<PortConfig[], PortConfig> = {
  ...arrayOf("<port>", "<target>"),
  accepts: (written) => !isRouteText(written),
  fromFlag: ({ issues }, flag, written, _, existing) => parsePublish(flag, written, issues, existing),
  add: addPorts,
  removes: ({ issues }, flag, written) => {
    const given = parsePublish(flag, written, issues);
    return (port) => given.some((pattern) => matchesPort(port, pattern));
  },
  fromStack: ports,
  render: renderPublish,
};
