// The template from which the tasks of a service are created.

import { fieldError } from "#base/errors.ts";
import { mountFromDocker, mountToDocker } from "#engine-api/translate/container/mounts.ts";
import type { Fields } from "#engine-api/translate/fields.ts";
import { attachmentFromDocker } from "#engine-api/translate/networks.ts";
import { omitEmpty } from "#engine-api/translate/omit-empty.ts";
import { privilegesFromDocker, privilegesToDocker } from "#engine-api/translate/privileges.ts";
import { delayFromDocker, delayToDocker, msOf, nsOf } from "#engine-api/translate/times.ts";
import {
  ContainerSpec,
  FileReference,
  HealthCheck,
  type Mount,
  type NetworkAttachmentConfig,
  Placement,
  Resources,
  type RestartCondition,
  RestartPolicy,
  TaskSpec,
} from "#proto/gen/types.ts";
import { driverProblem } from "#specs/container/volume-options.ts";
import { endpointOptions } from "#specs/network/attachment-text.ts";
import { RESTART_CONDITIONS } from "#specs/policies.ts";

/** Looks up a word in Docker's requests, such as "on-failure". Returns 0, which means the default, for an absent field. */
export const enumFromDocker = <T extends number>(
  fields: Fields,
  name: string,
  words: Readonly<Record<string, T>>,
): T | 0 => {
  const word = fields.text(name);
  if (word === "") return 0;
  const found = Object.entries(words).find(([known]) => known === word.toLowerCase())?.[1];
  if (found !== undefined) return found;
  throw fieldError("invalid", fields.path(name), `there is no "${word}"`, `Use ${Object.keys(words).join(", ")}`);
};

/** The word for a value of an enum. */
export const enumToDocker = <T extends number>(words: Readonly<Record<string, T>>, value: T | undefined): string =>
  Object.entries(words).find(([, known]) => known === value)?.[0] ?? "";

/** Docker has a list of "NAME=VALUE". A variable without a value is empty. */
export const envFromDocker = (lines: readonly string[]): Record<string, string> =>
  Object.fromEntries(
    lines.map((line) => {
      const at = line.indexOf("=");
      return at < 0 ? [line, ""] : [line.slice(0, at), line.slice(at + 1)];
    }),
  );

export const envToDocker = (env: Readonly<Record<string, string>>): string[] =>
  Object.entries(env).map(([name, value]) => `${name}=${value}`);

/** In services, lines for /etc/hosts are "ADDRESS NAME…". Here each is "NAME:ADDRESS". */
const hostsFromDocker = (lines: readonly string[]): string[] =>
  lines.flatMap((line) => {
    const [address, ...names] = line.split(/\s+/);
    return names.map((name) => `${name}:${address}`);
  });

const hostToDocker = (line: string): string => {
  const at = line.indexOf(":");
  return `${line.slice(at + 1)} ${line.slice(0, at)}`;
};

export const healthFromDocker = (fields: Fields): HealthCheck =>
  HealthCheck.fromPartial({
    test: fields.texts("Test"),
    intervalMs: msOf(fields.integer("Interval")),
    timeoutMs: msOf(fields.integer("Timeout")),
    retries: fields.integer("Retries"),
    startPeriodMs: msOf(fields.integer("StartPeriod")),
    startIntervalMs: msOf(fields.integer("StartInterval")),
  });

export const healthToDocker = (health: HealthCheck | undefined): Record<string, unknown> | undefined =>
  health &&
  omitEmpty({
    Test: health.test,
    Interval: nsOf(health.intervalMs),
    Timeout: nsOf(health.timeoutMs),
    Retries: health.retries,
    StartPeriod: nsOf(health.startPeriodMs),
    StartInterval: nsOf(health.startIntervalMs),
  });

type FileKind = "Secret" | "Config";

const idOf = (fields: Fields, name: string): number => {
  const text = fields.text(name);
  if (/^\d*$/.test(text)) return Number(text);
  throw fieldError("invalid", fields.path(name), `"${text}" is not a number`, "Use the number of the user or group");
};

const fileFromDocker = (kind: FileKind, fields: Fields): FileReference => {
  const file = fields.object("File");
  const name = fields.text(`${kind}Name`);
  return FileReference.fromPartial({
    id: fields.text(`${kind}ID`),
    name,
    target: file.text("Name") || name,
    uid: idOf(file, "UID"),
    gid: idOf(file, "GID"),
    mode: file.optionalInteger("Mode") ?? 0o444,
  });
};

const fileToDocker = (kind: FileKind, { id, name, target, uid, gid, mode }: FileReference): object => ({
  File: { Name: target, UID: String(uid), GID: String(gid), Mode: mode },
  [`${kind}ID`]: id,
  [`${kind}Name`]: name,
});

const serviceMountFromDocker = (fields: Fields): Mount => {
  const driver = fields.object("VolumeOptions").object("DriverConfig");
  const problem = driverProblem(driver.text("Name"));
  if (problem !== undefined) throw fieldError("invalid", driver.path("Name"), problem.reason, problem.remedy);
  const bind = fields.object("BindOptions");
  const mount = mountFromDocker(fields);
  const isBind = fields.text("Type") === "" && mount.source.startsWith("/");
  const createSource = bind.flag("CreateMountpoint");
  return { ...mount, type: isBind ? "bind" : mount.type, createSource };
};

const containerFromDocker = (fields: Fields, logDriver: Fields): ContainerSpec => {
  const dns = fields.object("DNSConfig");
  const grace = fields.optionalInteger("StopGracePeriod");
  return ContainerSpec.fromPartial({
    image: fields.text("Image"),
    command: fields.texts("Command"),
    args: fields.texts("Args"),
    labels: fields.map("Labels"),
    hostname: fields.text("Hostname"),
    env: envFromDocker(fields.texts("Env")),
    dir: fields.text("Dir"),
    user: fields.text("User"),
    groups: fields.texts("Groups"),
    tty: fields.flag("TTY"),
    openStdin: fields.flag("OpenStdin"),
    readOnly: fields.flag("ReadOnly"),
    init: fields.flag("Init"),
    stopSignal: fields.text("StopSignal"),
    stopGraceMs: grace === undefined ? undefined : msOf(grace),
    mounts: fields.objects("Mounts").map(serviceMountFromDocker),
    health: fields.has("Healthcheck") ? healthFromDocker(fields.object("Healthcheck")) : undefined,
    hosts: hostsFromDocker(fields.texts("Hosts")),
    dns: dns.texts("Nameservers"),
    dnsSearch: dns.texts("Search"),
    dnsOptions: dns.texts("Options"),
    secrets: fields.objects("Secrets").map((secret) => fileFromDocker("Secret", secret)),
    configs: fields.objects("Configs").map((config) => fileFromDocker("Config", config)),
    securityOpts: privilegesFromDocker(fields.object("Privileges")),
    oomScoreAdj: fields.integer("OomScoreAdj"),
    sysctls: fields.map("Sysctls"),
    capAdd: fields.texts("CapabilityAdd"),
    capDrop: fields.texts("CapabilityDrop"),
    ulimits: fields
      .objects("Ulimits")
      .map((limit) => ({ name: limit.text("Name"), soft: limit.integer("Soft"), hard: limit.integer("Hard") })),
    logging:
      logDriver.has("Name") || logDriver.has("Options")
        ? { driver: logDriver.text("Name"), options: logDriver.map("Options") }
        : undefined,
  });
};

const containerToDocker = (container: ContainerSpec): object => ({
  Image: container.image,
  ...omitEmpty({
    Labels: container.labels,
    Command: container.command,
    Args: container.args,
    Hostname: container.hostname,
    Env: envToDocker(container.env),
    Dir: container.dir,
    User: container.user,
    Groups: container.groups,
    TTY: container.tty,
    OpenStdin: container.openStdin,
    ReadOnly: container.readOnly,
    StopSignal: container.stopSignal,
    Mounts: container.mounts.map(mountToDocker),
    Healthcheck: healthToDocker(container.health),
    Hosts: container.hosts.map(hostToDocker),
    Secrets: container.secrets.map((secret) => fileToDocker("Secret", secret)),
    Configs: container.configs.map((config) => fileToDocker("Config", config)),
    Privileges: privilegesToDocker(container.securityOpts),
    OomScoreAdj: container.oomScoreAdj,
    Sysctls: container.sysctls,
    CapabilityAdd: container.capAdd,
    CapabilityDrop: container.capDrop,
    Ulimits: container.ulimits.map(({ name, soft, hard }) => ({ Name: name, Soft: soft, Hard: hard })),
  }),
  Init: container.init,
  ...(container.stopGraceMs !== undefined && { StopGracePeriod: nsOf(container.stopGraceMs) }),
  DNSConfig: omitEmpty({ Nameservers: container.dns, Search: container.dnsSearch, Options: container.dnsOptions }),
  Isolation: "default",
});

/** Docker has an entry for each named unit, and one with the number of units without names. */
const genericFromDocker = (entries: readonly Fields[]): Resources["generic"] => {
  const names = new Map<string, string[]>();
  const counts = new Map<string, number>();
  for (const entry of entries) {
    const named = entry.object("NamedResourceSpec");
    const discrete = entry.object("DiscreteResourceSpec");
    if (named.has("Kind"))
      names.set(named.text("Kind"), [...(names.get(named.text("Kind")) ?? []), named.text("Value")]);
    if (discrete.has("Kind")) counts.set(discrete.text("Kind"), discrete.integer("Value"));
  }
  return [
    ...[...names].map(([kind, list]) => ({ kind, count: 0, names: list })),
    ...[...counts].map(([kind, count]) => ({ kind, count, names: [] })),
  ];
};

export const genericToDocker = (generic: Resources["generic"]): object[] =>
  generic.flatMap(({ kind, count, names }): object[] =>
    names.length > 0
      ? names.map((name) => ({ NamedResourceSpec: { Kind: kind, Value: name } }))
      : [{ DiscreteResourceSpec: { Kind: kind, Value: count } }],
  );

const resourcesFromDocker = (fields: Fields): Resources =>
  Resources.fromPartial({
    nanoCpus: fields.integer("NanoCPUs"),
    memoryBytes: fields.integer("MemoryBytes"),
    pids: fields.integer("Pids"),
    generic: genericFromDocker(fields.objects("GenericResources")),
  });

export const resourcesToDocker = (resources: Resources | undefined): Record<string, unknown> =>
  omitEmpty({
    NanoCPUs: resources?.nanoCpus,
    MemoryBytes: resources?.memoryBytes,
    Pids: resources?.pids,
    GenericResources: genericToDocker(resources?.generic ?? []),
  });

const RESTART_DELAY_NS = nsOf(5_000);

const restartFromDocker = (fields: Fields): RestartPolicy =>
  RestartPolicy.fromPartial({
    condition: enumFromDocker(fields, "Condition", RESTART_CONDITIONS),
    ...delayFromDocker(fields.optionalInteger("Delay") ?? RESTART_DELAY_NS),
    maxAttempts: fields.integer("MaxAttempts"),
    windowMs: msOf(fields.integer("Window")),
  });

const restartToDocker = ({ condition, maxAttempts, windowMs, ...delay }: RestartPolicy): object => ({
  Condition: enumToDocker(RESTART_CONDITIONS, condition as Exclude<RestartCondition, 0>),
  Delay: delayToDocker(delay),
  MaxAttempts: maxAttempts,
  Window: nsOf(windowMs),
});

const placementFromDocker = (fields: Fields): Placement =>
  Placement.fromPartial({
    constraints: fields.texts("Constraints"),
    spread: fields.objects("Preferences").map((one) => one.object("Spread").text("SpreadDescriptor")),
    maxReplicasPerNode: fields.integer("MaxReplicas"),
    platforms: fields
      .objects("Platforms")
      .map((one) => ({ os: one.text("OS"), architecture: one.text("Architecture") })),
  });

const placementToDocker = (placement: Placement | undefined): object =>
  omitEmpty({
    Constraints: placement?.constraints,
    Preferences: placement?.spread.map((descriptor) => ({ Spread: { SpreadDescriptor: descriptor } })),
    MaxReplicas: placement?.maxReplicasPerNode,
    Platforms: placement?.platforms.map(({ os, architecture }) => omitEmpty({ Architecture: architecture, OS: os })),
  });

const networkToDocker = (config: NetworkAttachmentConfig): object => ({
  Target: config.target,
  ...omitEmpty({ Aliases: config.aliases, DriverOpts: endpointOptions(config) }),
});

/** @param networks those of the service itself, where clients of Docker before 1.25 put them */
export const taskSpecFromDocker = (fields: Fields, networks: readonly Fields[]): TaskSpec => {
  const runtime = fields.text("Runtime");
  if (runtime !== "" && runtime !== "container")
    throw fieldError("invalid", fields.path("Runtime"), `there is no runtime "${runtime}"`, "Use container");
  const resources = fields.object("Resources");
  const own = fields.objects("Networks");
  return TaskSpec.fromPartial({
    container: containerFromDocker(fields.object("ContainerSpec"), fields.object("LogDriver")),
    limits: resourcesFromDocker(resources.object("Limits")),
    reservations: resourcesFromDocker(resources.object("Reservations")),
    restart: fields.has("RestartPolicy") ? restartFromDocker(fields.object("RestartPolicy")) : undefined,
    placement: placementFromDocker(fields.object("Placement")),
    networks: (own.length > 0 ? own : networks).map((network) => attachmentFromDocker(network.text("Target"), network)),
    // Only its changes count. Some tools send the time in nanoseconds, which is too large for a number.
    forceUpdate: Math.trunc(fields.number("ForceUpdate")) % 1e15,
  });
};

export const taskSpecToDocker = (spec: TaskSpec): object => {
  const container = spec.container ?? ContainerSpec.fromPartial({});
  const { driver = "", options = {} } = container.logging ?? {};
  return {
    ContainerSpec: containerToDocker(container),
    Resources: { Limits: resourcesToDocker(spec.limits), Reservations: resourcesToDocker(spec.reservations) },
    ...(spec.restart && { RestartPolicy: restartToDocker(spec.restart) }),
    Placement: placementToDocker(spec.placement),
    ...omitEmpty({ Networks: spec.networks.map(networkToDocker) }),
    ...omitEmpty({ LogDriver: omitEmpty({ Name: driver, Options: options }) }),
    ForceUpdate: spec.forceUpdate,
    Runtime: "container",
  };
};
