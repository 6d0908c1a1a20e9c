// The template from which the tasks of a service are created.

import { fieldError } from "#base/errors.ts";
import { type Codec, converted, listOf } from "#engine-api/translate/codecs.ts";
import { envToDocker } from "#engine-api/translate/container/environment.ts";
import { mountFromDocker, mountToDocker } from "#engine-api/translate/container/mounts.ts";
import type { Fields } from "#engine-api/translate/fields.ts";
import { attachmentFromDocker } from "#engine-api/translate/networks.ts";
import { omitEmpty } from "#engine-api/translate/omit-empty.ts";
import { privilegesFromDocker, privilegesToDocker } from "#engine-api/translate/privileges.ts";
import { BY_CALLER, settingFields } from "#engine-api/translate/setting-fields.ts";
import { delayFromDocker, delayToDocker, nsOf } from "#engine-api/translate/times.ts";
import { FileReference, type Mount, type NetworkAttachmentConfig, type Resources, TaskSpec } from "#proto/gen/types.ts";
import { driverProblem } from "#specs/container/volume-options.ts";
import { endpointOptions } from "#specs/network/attachment-text.ts";
import { splitPair } from "#specs/quantities.ts";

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

type FileKind = "Secret" | "Config";

const idOf = (fields: Fields, name: string): number => {
  const text = fields.text(name);
  if (/^\d*$/.test(text)) return Number(text);
  throw fieldError("invalid", fields.path(name), `"${text}" is not a number`, "Use the number of the user or group");
};

const files = (kind: FileKind): Codec<FileReference[]> =>
  listOf(
    (fields) => {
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
    },
    ({ id, name, target, uid, gid, mode }) => ({
      File: { Name: target, UID: String(uid), GID: String(gid), Mode: mode },
      [`${kind}ID`]: id,
      [`${kind}Name`]: name,
    }),
  );

const serviceMountFromDocker = (fields: Fields): Mount => {
  const driver = fields.object("VolumeOptions").object("DriverConfig");
  const problem = driverProblem(driver.text("Name"));
  if (problem !== undefined) throw fieldError("invalid", driver.path("Name"), problem.reason, problem.remedy);
  const mount = mountFromDocker(fields);
  return { ...mount, type: mount.type || (mount.source.startsWith("/") ? "bind" : "volume") };
};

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

export const resourcesToDocker = (resources: Resources | undefined): Record<string, unknown> =>
  omitEmpty({
    NanoCPUs: resources?.nanoCpus,
    MemoryBytes: resources?.memoryBytes,
    Pids: resources?.pids,
    GenericResources: genericToDocker(resources?.generic ?? []),
  });

const RESTART_DELAY_NS = nsOf(5_000);

const networkToDocker = (config: NetworkAttachmentConfig): object => ({
  Target: config.target,
  ...omitEmpty({ Aliases: config.aliases, DriverOpts: endpointOptions(config) }),
});

const networkFromDocker = (fields: Fields): NetworkAttachmentConfig =>
  attachmentFromDocker(fields.text("Target"), fields);

const settings = settingFields<TaskSpec>("task", {
  "task.networks": listOf(networkFromDocker, networkToDocker),
  "task.container.env": converted("texts", (lines) => Object.fromEntries(lines.map(splitPair)), envToDocker),
  "task.container.hosts": converted("texts", hostsFromDocker, (hosts) => hosts.map(hostToDocker)),
  "task.container.mounts": listOf(serviceMountFromDocker, mountToDocker),
  "task.container.secrets": files("Secret"),
  "task.container.configs": files("Config"),
  "task.container.securityOpts": converted("object", privilegesFromDocker, privilegesToDocker),
  "task.reservations.generic": converted("objects", genericFromDocker, genericToDocker),
  "task.restart.delayMs": BY_CALLER,
  "task.placement.spread": listOf(
    (preference) => preference.object("Spread").text("SpreadDescriptor"),
    (descriptor) => ({ Spread: { SpreadDescriptor: descriptor } }),
  ),
  "task.placement.platforms": listOf(
    (platform) => ({ os: platform.text("OS"), architecture: platform.text("Architecture") }),
    ({ os, architecture }) => omitEmpty({ Architecture: architecture, OS: os }),
  ),
});

/** @param networks those of the service itself, where clients of Docker before 1.25 put them */
export const taskSpecFromDocker = (fields: Fields, networks: readonly Fields[]): TaskSpec => {
  const runtime = fields.text("Runtime");
  if (runtime !== "" && runtime !== "container")
    throw fieldError("invalid", fields.path("Runtime"), `there is no runtime "${runtime}"`, "Use container");
  const resources = fields.object("Resources");
  const container = fields.object("ContainerSpec");
  const delayNs = fields.object("RestartPolicy").optionalInteger("Delay") ?? RESTART_DELAY_NS;
  const spec = settings.read(fields, {
    container: { openStdin: container.flag("OpenStdin"), health: container.has("Healthcheck") ? {} : undefined },
    // The managers refuse these two.
    limits: { generic: genericFromDocker(resources.object("Limits").objects("GenericResources")) },
    reservations: { pids: resources.object("Reservations").integer("Pids") },
    restart: fields.has("RestartPolicy") ? delayFromDocker(delayNs) : undefined,
    placement: {},
    networks: networks.map(networkFromDocker),
    // Only its changes count. Some tools send the time in nanoseconds, which is too large for a number.
    forceUpdate: Math.trunc(fields.number("ForceUpdate")) % 1e15,
  });
  return TaskSpec.fromPartial(spec);
};

export const taskSpecToDocker = (spec: TaskSpec): object =>
  settings.write(spec, {
    ContainerSpec: {
      Image: "",
      ...omitEmpty({ OpenStdin: spec.container?.openStdin }),
      Init: false,
      ...(spec.container?.stopGraceMs === 0 && { StopGracePeriod: 0 }),
      DNSConfig: {},
      Isolation: "default",
    },
    Resources: { Limits: {}, Reservations: {} },
    ...(spec.restart && {
      RestartPolicy: { Condition: "", Delay: delayToDocker(spec.restart), MaxAttempts: 0, Window: 0 },
    }),
    Placement: {},
    ForceUpdate: spec.forceUpdate,
    Runtime: "container",
  });
