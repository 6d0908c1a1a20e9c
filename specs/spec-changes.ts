// Describes the difference between two stored specs in the words of stack files, for the plan of a deployment.

import { sameData } from "#base/same-data.ts";
import type { SpecChange } from "#proto/gen/control.ts";
import { type Dependency, type IpamConfig, type NetworkSpec, ServiceSpec, type VirtualIp } from "#proto/gen/types.ts";
import { specName } from "#proto/model/object-names.ts";
import { backupPolicyText } from "#specs/backup-policy.ts";
import { mapping } from "#specs/settings/lists.ts";
import type { List, Setting } from "#specs/settings/setting.ts";
import { GROUPS, valueAt } from "#specs/settings/spec-path.ts";
import { SETTINGS } from "#specs/settings/table.ts";
import { withEffectivePolicies } from "#specs/update-policy.ts";

/** The settings that determine how a service can be reached. */
const REACHABILITY = [
  "task.networks",
  "ports",
  "routes",
  "task.policy.allowFrom",
  "task.policy.allowTo",
  "task.policy.mode",
];

/** Several settings write the same list, such as `volumes` and `tmpfs`. The first one describes it. */
const DESCRIBED = SETTINGS.filter(({ field }, i) => SETTINGS.findIndex((other) => other.field === field) === i);

const pairs = mapping("");

const fieldOf = (setting: Setting): string => setting.stack ?? setting.service ?? setting.title;

const keyIn = (key: string | undefined, text: string): string => (key === pairs.key ? text.split("=", 1)[0]! : text);

/** What the texts of a change are about: the key of a mapping, the item of another list, or "" for a single value. */
export const subjectsOf = ({ field, before, after }: SpecChange): string[] => {
  const type = DESCRIBED.find((setting) => fieldOf(setting) === field)?.type;
  if (type !== undefined && type.shape !== "list") return [""];
  return [before, after].filter((text) => text !== "").map((text) => keyIn(type?.key, text));
};

/** The fields whose values are always shown. Others, such as commands, may contain passwords, and so may a new setting. */
const PUBLIC = new Set([
  ...["image", "pull_policy", "--platform", "--max-concurrent", "depends_on", "secrets", "configs"],
  ...["networks", "ports", "virtual IP", "hostname", "extra_hosts", "dns", "dns_opt", "dns_search"],
  ...["x-ports", "x-load-balancing", "x-drain-timeout", "x-silent-node-timeout", "x-limit-ingress", "x-limit-egress"],
  ...["x-canary", "x-autoscale", "x-request-log", "x-avoid", "x-on-unhealthy"],
  ...[
    "user",
    "group_add",
    "working_dir",
    "tty",
    "init",
    "read_only",
    "stop_signal",
    "stop_grace_period",
    "logging.driver",
  ],
  ...["privileged", "cap_add", "cap_drop", "devices", "device_cgroup_rules", "security_opt", "sysctls", "ulimits"],
  ...[
    "pid",
    "ipc",
    "uts",
    "cgroup",
    "userns_mode",
    "memswap_limit",
    "mem_swappiness",
    "oom_score_adj",
    "cpu_shares",
    "cpuset",
  ],
  ...["driver", "internal", "attachable", "enable_ipv4", "enable_ipv6", "driver_opts"],
]);
const PUBLIC_GROUPS = /^(deploy\.(?!labels)|healthcheck\.(?!test)|x-policy\.|blkio_config\.|ipam\.)/;

/** Of these fields, the beginning of a text is shown. */
const PRIVATE_ENDS: ReadonlyMap<string, RegExp> = new Map([
  ...["environment", "labels", "deploy.labels", "logging.options"].map((field) => [field, /(?<==).*/s] as const),
  ["volumes", /(?<=volume-(?:opt|label)=).*/s],
  ["x-backup", /(?<=, before ).*/s],
]);

/** The change without the values that may contain passwords. */
export const withoutValues = (change: SpecChange): SpecChange => {
  const { field, before, after } = change;
  if (PUBLIC.has(field) || PUBLIC_GROUPS.test(field)) return change;
  const hide = (text: string): string => text.replace(PRIVATE_ENDS.get(field) ?? /.+/s, "(hidden)");
  return { field, before: hide(before), after: hide(after) };
};

/** The spec, in which secrets have only their names. */
export const withoutSecretVersions = (spec: ServiceSpec): ServiceSpec => {
  const container = spec.task?.container;
  if (container === undefined) return spec;
  const secrets = container.secrets.map((secret) => ({ ...secret, id: "" }));
  return { ...spec, task: { ...spec.task!, container: { ...container, secrets } } };
};

/** Returns the name of the network with this id. */
export type NetworkNames = (id: string) => string;

type Describe<Item> = Pick<List<unknown, Item>, "render"> & { readonly key?: string };

/** A change for each item that only one of the lists has, and for each key of a mapping with another value. */
const listChanges = <Item>(
  field: string,
  { render, key }: Describe<Item>,
  before: readonly Item[],
  after: readonly Item[],
): SpecChange[] => {
  const onlyIn = (items: readonly Item[], others: readonly Item[]): string[] => {
    // Most changes of a long list leave both of its ends as they are.
    const moved = items.filter((item, i) => !sameData(item, others[i]) && !sameData(item, others.at(i - items.length)));
    if (moved.length <= 1) return moved.filter((item) => !others.some((other) => sameData(item, other))).map(render);
    // Comparing each with each would keep the leader busy for seconds.
    const othersByText = Map.groupBy(others, render);
    const isCommon = (item: Item): boolean =>
      (othersByText.get(render(item)) ?? []).some((other) => sameData(item, other));
    return moved.filter((item) => !isCommon(item)).map(render);
  };
  const keyOf = (text: string): string => keyIn(key, text);
  const removed = new Map(onlyIn(before, after).map((text) => [keyOf(text), text]));
  const changes = onlyIn(after, before).map((text) => {
    const old = removed.get(keyOf(text)) ?? "";
    removed.delete(keyOf(text));
    // The text has no ids. A secret, config or network with the same text and another id was replaced.
    return { field, before: old, after: old === text ? `${text} (new version)` : text };
  });
  return [...changes, ...[...removed.values()].map((text) => ({ field, before: text, after: "" }))];
};

/** The value of a field, or its default if the message that contains the field does not exist. */
const valueOrDefault = (spec: ServiceSpec, field: string): unknown => {
  const dot = field.lastIndexOf(".");
  const blank = GROUPS[field.slice(0, Math.max(dot, 0))]?.blank() as Readonly<Record<string, unknown>> | undefined;
  return valueAt(spec, field) ?? blank?.[field.slice(dot + 1)];
};

const settingChanges = (setting: Setting, a: ServiceSpec, b: ServiceSpec): SpecChange[] => {
  // Most settings are the same, and rendering them would take ten times as long.
  if (sameData(valueAt(a, setting.field), valueAt(b, setting.field))) return [];
  const { type } = setting;
  const field = fieldOf(setting);
  const [before, after] = [valueOrDefault(a, setting.field), valueOrDefault(b, setting.field)];
  if (type.shape === "list") {
    const items = (value: unknown) => (value === undefined ? [] : type.items(value));
    return listChanges(field, type, items(before), items(after));
  }
  const text = (value: unknown): string => (value === undefined ? "" : type.render(value));
  return text(before) === text(after) ? [] : [{ field, before: text(before), after: text(after) }];
};

const defaultText = ({ field, type }: Setting, spec: ServiceSpec, effective: ServiceSpec): string => {
  const value = valueAt(effective, field);
  return type.shape === "scalar" && value !== valueAt(spec, field) ? `${type.render(value)} (default)` : "";
};

/** Replaces ids of networks by names, and adds the digest to an image that was built again under the same name. */
const readable = (nameOf: NetworkNames, spec: ServiceSpec, other: ServiceSpec): ServiceSpec => {
  const container = spec.task?.container;
  if (spec.task === undefined || container === undefined) return spec;
  const networks = spec.task.networks.map((used) => ({
    ...used,
    target: nameOf(used.target),
    // Shows whether a network of the same name is another one. It is not part of the text.
    id: used.target,
    // Every service of a stack has its key in the file as an alias.
    aliases: used.aliases.filter((alias) => !specName(spec).endsWith(`_${alias}`)),
  }));
  const { image, imageDigest } = container;
  const isRebuilt = other.task?.container?.image === image && other.task.container.imageDigest !== imageDigest;
  const shown = { ...container, image: isRebuilt ? `${image}@${imageDigest}` : image };
  return { ...spec, task: { ...spec.task, networks, container: shown } };
};

const dependency: Describe<Dependency> = {
  render: ({ service, completed, started }) => {
    if (completed) return `${service} (completed)`;
    return started ? `${service} (started)` : service;
  },
};

/**
 * What differs between two specs of a service. Of a created or removed service, whose other spec is undefined, only its
 * networks, ports, routes and policy are described.
 */
export const serviceChanges = (
  nameOf: NetworkNames,
  before: ServiceSpec | undefined,
  after: ServiceSpec | undefined,
): SpecChange[] => {
  const [old, next] = [before ?? ServiceSpec.fromPartial({}), after ?? ServiceSpec.fromPartial({})];
  const [a, b] = [readable(nameOf, old, next), readable(nameOf, next, old)];
  if (before === undefined || after === undefined)
    return DESCRIBED.filter(({ field }) => REACHABILITY.includes(field)).flatMap((one) => settingChanges(one, a, b));
  // A policy that one of the specs does not state is shown with the value that applies.
  const [effectiveA, effectiveB] = [withEffectivePolicies({ spec: a }), withEffectivePolicies({ spec: b })];
  const changesOf = (setting: Setting): SpecChange[] =>
    settingChanges(setting, a, b).map((change) => ({
      ...change,
      before: change.before || defaultText(setting, a, effectiveA),
      after: change.after || defaultText(setting, b, effectiveB),
    }));
  return [
    ...DESCRIBED.flatMap(changesOf),
    ...listChanges("depends_on", dependency, a.dependsOn, b.dependsOn),
    ...listChanges("x-backup", { render: backupPolicyText }, a.backups, b.backups),
  ];
};

/** The virtual IPs that a service loses or gets on its networks. */
export const addressChanges = (
  nameOf: NetworkNames,
  before: readonly VirtualIp[],
  after: readonly VirtualIp[],
): SpecChange[] => {
  const render = ({ networkId, ipv4, ipv6 }: VirtualIp): string =>
    `${[ipv4, ipv6].filter((address) => address !== "").join(", ")} on ${nameOf(networkId)}`;
  return listChanges("virtual IP", { render }, before, after);
};

const subnet: Describe<IpamConfig> = { render: (config) => config.subnet };

/** The fields of a network with one value, and their keys in stack files. */
const NETWORK_KEYS = {
  driver: "driver",
  internal: "internal",
  attachable: "attachable",
  ipv4: "enable_ipv4",
  ipv6: "enable_ipv6",
  ipamDriver: "ipam.driver",
} as const satisfies { readonly [Field in keyof NetworkSpec]?: string };

/** What differs between two specs of a network. */
export const networkChanges = (before: NetworkSpec, after: NetworkSpec): SpecChange[] => {
  const fields = Object.keys(NETWORK_KEYS) as (keyof typeof NETWORK_KEYS)[];
  const policy = { before: before.policyDefault ?? "allow", after: after.policyDefault ?? "allow" };
  const labelsOf = (spec: NetworkSpec) => Object.entries(spec.annotations?.labels ?? {});
  return [
    ...fields
      .filter((field) => before[field] !== after[field])
      .map((field) => ({ field: NETWORK_KEYS[field], before: String(before[field]), after: String(after[field]) })),
    ...(policy.before === policy.after ? [] : [{ field: "x-policy.default", ...policy }]),
    ...listChanges("driver_opts", pairs, Object.entries(before.options), Object.entries(after.options)),
    ...listChanges("ipam.config", subnet, before.ipam, after.ipam),
    ...listChanges("labels", pairs, labelsOf(before), labelsOf(after)),
  ];
};
