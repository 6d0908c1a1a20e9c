// Translates a container for `GET /containers/{id}/json`.

import { enumToDocker } from "#engine-api/translate/codecs.ts";
import { type Command, commandOf } from "#engine-api/translate/container/command.ts";
import { cpuLimit, keptSettings } from "#engine-api/translate/container/docker-settings.ts";
import { envToDocker } from "#engine-api/translate/container/environment.ts";
import { cleanTarget, mountToDocker, SHM } from "#engine-api/translate/container/mounts.ts";
import {
  containerLabels,
  containerName,
  dockerMounts,
  dockerNetworks,
  exposedPorts,
  hostAddresses,
  namespaceMode,
  networkAddresses,
  networkMode,
  orNull,
  usualMode,
} from "#engine-api/translate/container/parts.ts";
import { containerSettings } from "#engine-api/translate/container/settings.ts";
import { startFailure, withHeldAddresses } from "#engine-api/translate/container/state.ts";
import type { Surroundings } from "#engine-api/translate/container/summary.ts";
import type { ImageConfig } from "#engine-api/translate/image/config.ts";
import { NEVER, stopTimeoutOf, timeText } from "#engine-api/translate/times.ts";
import type { ContainerPaths, HealthLog } from "#proto/gen/node.ts";
import { type ContainerSpec, type Mount, type Task, TaskState } from "#proto/gen/types.ts";
import {
  containerExitCode,
  containerHealth,
  containerState,
  hasProcess,
  isAutoRemoved,
} from "#proto/model/container.ts";
import { containerId, defaultHostname } from "#proto/model/container-id.ts";
import { isOomKilled } from "#proto/model/task-error.ts";
import { DOMAIN_SYSCTL } from "#specs/container/container.ts";
import { defaultLinks, parseLinks } from "#specs/container/links.ts";
import { protectedPaths } from "#specs/container/system-paths.ts";
import { portKey } from "#specs/network/exposed-ports.ts";
import { givenHostIp } from "#specs/network/ports.ts";
import { CONTAINER_RESTARTS } from "#specs/policies.ts";

/** A restarted agent only has the checks before the last change of the health. */
const recordedLog = ({ status }: Task): HealthLog => {
  const results = status?.health?.results ?? [];
  return {
    entries: results.map(({ at, exitCode, output }) => ({ start: at, end: at, exitCode, output })),
    failures: results.length - 1 - results.findLastIndex(({ exitCode }) => exitCode === 0),
  };
};

const healthOf = (task: Task, { entries, failures }: HealthLog) => ({
  // Docker calls every container unhealthy that has ended.
  Status: containerState(task) === "exited" ? "unhealthy" : containerHealth(task),
  FailingStreak: failures,
  Log: entries.map(({ start, end, exitCode, output }) => ({
    Start: timeText(start),
    End: timeText(end),
    ExitCode: exitCode,
    Output: output,
  })),
});

/**
 * Whether the last run has ended and the next one has not begun. To Docker, a container runs while it is restarted. Compose
 * relies on that: `docker compose up` would end otherwise.
 */
const isBetweenRuns = ({ run, desiredState, status }: Task): boolean =>
  run > 1 &&
  desiredState === TaskState.TASK_RUNNING &&
  ((status?.run ?? 0) < run || (status?.state ?? 0) < TaskState.TASK_RUNNING);

const stateOf = (task: Task, healthLog: HealthLog | undefined) => {
  const state = containerState(task);
  const { pid = 0, startedAt = 0, at = 0, health } = task.status ?? {};
  const isUp = hasProcess(task);
  return {
    Status: state,
    Running: isUp || state === "restarting" || isBetweenRuns(task),
    Paused: state === "paused",
    Restarting: state === "restarting",
    OOMKilled: isOomKilled(task) || task.status?.oomKills !== undefined,
    Dead: state === "dead",
    Pid: isUp ? pid : 0,
    ExitCode: isUp ? 0 : containerExitCode(task),
    Error: startFailure(task),
    StartedAt: timeText(startedAt),
    FinishedAt: startedAt === 0 || isUp ? NEVER : timeText(at),
    ...(health && { Health: healthOf(task, healthLog ?? recordedLog(task)) }),
  };
};

/** The variables of the container replace those of the image, and come first. */
const environment = (env: Readonly<Record<string, string>>, image: ImageConfig): string[] => {
  const inherited = (image.Env ?? []).filter((line) => !Object.hasOwn(env, line.split("=", 1)[0]!));
  return [...envToDocker(env), ...inherited];
};

/** The fields of Config that `containerSettings` does not translate, and the defaults of the others. */
const configOf = (task: Task, container: ContainerSpec, image: ImageConfig, { entrypoint, args }: Command) => {
  const ports = [...exposedPorts(container, image), ...task.requestedPorts.map(portKey)];
  const exposed = Object.fromEntries(ports.map((port) => [port, {}]));
  const settings = keptSettings(container.dockerSettings);
  const volumes = { ...image.Volumes, ...Object.fromEntries(settings.volumes.map((path) => [path, {}])) };
  const mac = task.spec!.networks[0]?.mac ?? "";
  return {
    Hostname: defaultHostname(task),
    Domainname: container.sysctls[DOMAIN_SYSCTL] ?? "",
    User: image.User ?? "",
    AttachStdin: container.stdinOnce,
    AttachStdout: true,
    AttachStderr: true,
    ...settings.flags,
    ...(Object.keys(exposed).length > 0 && { ExposedPorts: exposed }),
    OpenStdin: container.openStdin,
    StdinOnce: container.stdinOnce,
    Env: [...environment(container.env, image), ...settings.unsetEnv],
    Cmd: orNull(args),
    ...((container.health ?? image.Healthcheck) && { Healthcheck: container.health ? {} : image.Healthcheck }),
    Volumes: Object.keys(volumes).length > 0 ? volumes : null,
    WorkingDir: image.WorkingDir ?? "",
    Entrypoint: orNull(entrypoint),
    ...(mac !== "" && { MacAddress: mac }),
    OnBuild: null,
    Labels: { ...image.Labels, ...containerLabels(task) },
    ...(image.StopSignal && { StopSignal: image.StopSignal }),
    ...(container.stopGraceMs !== undefined &&
      !settings.hasDefaultGrace && { StopTimeout: stopTimeoutOf(container.stopGraceMs) }),
  };
};

/** "/srv/data:/data:ro", as in the flag -v. */
const bindText = ({ source, target, readOnly }: Mount): string => `${source}:${target}:${readOnly ? "ro" : "rw"}`;

/** Docker's default size of /dev/shm. */
const SHM_SIZE = 64 << 20;

/** Docker shows no lists for a privileged container, unless the client has sent them. */
const systemPaths = (container: ContainerSpec) => {
  const { masked, readOnly } = protectedPaths(container);
  return {
    MaskedPaths: container.privileged && container.maskedPaths === undefined ? null : masked,
    ReadonlyPaths: container.privileged && container.readonlyPaths === undefined ? null : readOnly,
  };
};

/** Like `configOf`, for HostConfig. */
const hostConfigOf = (task: Task, container: ContainerSpec, surroundings: Surroundings) => {
  const { limits, restart } = task.spec!;
  const { mounts } = container;
  // Docker's clients get back what they have written. If that was `Mounts`, it must not be in `Binds` too.
  const isWritten = container.dockerSettings !== "";
  const listed = isWritten ? [] : mounts;
  const devices = isWritten ? [] : container.devices;
  const bindings = new Map<string, { HostIp: string; HostPort: string }[]>();
  for (const port of task.requestedPorts) {
    const binding = { HostIp: givenHostIp(port), HostPort: port.published === 0 ? "" : String(port.published) };
    bindings.set(portKey(port), [...(bindings.get(portKey(port)) ?? []), binding]);
  }
  const tmpfs = listed.filter(({ type, target }) => type === "tmpfs" && target !== SHM);
  const imageMounts = listed.filter(({ type }) => type === "image");
  const binds = listed.filter(({ type, source }) => ["volume", "bind"].includes(type) && source !== "");
  return {
    Binds: orNull(binds.map(bindText)),
    ...(imageMounts.length > 0 && { Mounts: imageMounts.map(mountToDocker) }),
    ContainerIDFile: "",
    LogConfig: { Type: container.logging?.driver || "json-file", Config: {} },
    NetworkMode: networkMode(task, surroundings.networks),
    PortBindings: Object.fromEntries(bindings),
    RestartPolicy: { Name: enumToDocker(CONTAINER_RESTARTS, restart?.condition) || "no", MaximumRetryCount: 0 },
    AutoRemove: isAutoRemoved(task),
    VolumeDriver: "",
    VolumesFrom: null,
    ConsoleSize: [container.consoleSize?.rows ?? 0, container.consoleSize?.columns ?? 0],
    CapAdd: null,
    CapDrop: null,
    CgroupnsMode: "private",
    ExtraHosts: null,
    GroupAdd: null,
    Cgroup: "",
    PublishAllPorts: false,
    SecurityOpt: null,
    ...(tmpfs.length > 0 && {
      Tmpfs: Object.fromEntries(
        tmpfs.map(({ target, tmpfsSizeBytes }) => [target, tmpfsSizeBytes === 0 ? "" : `size=${tmpfsSizeBytes}`]),
      ),
    }),
    UsernsMode: "",
    ShmSize: mounts.find(({ target }) => target === SHM)?.tmpfsSizeBytes || SHM_SIZE,
    ...(!isWritten && Object.keys(container.sysctls).length > 0 && { Sysctls: container.sysctls }),
    Runtime: "crun",
    Isolation: "",
    Memory: 0,
    CgroupParent: "",
    BlkioDeviceReadBps: [],
    BlkioDeviceWriteBps: [],
    BlkioDeviceReadIOps: [],
    BlkioDeviceWriteIOps: [],
    CpuRealtimePeriod: 0,
    CpuRealtimeRuntime: 0,
    Devices: devices.map(({ source, target, permissions }) => ({
      PathOnHost: source,
      PathInContainer: target,
      CgroupPermissions: permissions,
    })),
    DeviceCgroupRules: null,
    DeviceRequests: null,
    MemoryReservation: 0,
    MemorySwap: 2 * (limits?.memoryBytes ?? 0),
    PidsLimit: keptSettings(container.dockerSettings).noPidsLimit ?? null,
    CpuCount: 0,
    CpuPercent: 0,
    IOMaximumIOps: 0,
    IOMaximumBandwidth: 0,
  };
};

/** Docker leaves these out if they are empty. */
const OPTIONAL = /^(?:Healthcheck\.|StopSignal$|HostConfig\.Annotations$)/;

/** The fields of HostConfig as the client has written them, except those that Docker shows in another form. */
const writtenHostConfig = (task: Task, container: ContainerSpec, surroundings: Surroundings) => {
  const { host: written } = keptSettings(container.dockerSettings);
  // Docker describes a link in this form. Watchtower fails with others.
  const links = Object.entries(
    defaultLinks(task, surroundings.networks) ?? parseLinks((written.Links ?? []) as string[]),
  );
  return {
    ...written,
    ...(task.networkOwner !== "" && { NetworkMode: networkMode(task, surroundings.networks) }),
    IpcMode: namespaceMode(container.ipcMode) || "private",
    PidMode: namespaceMode(container.pidMode),
    ...(task.userNamespace && { UsernsMode: "auto" }),
    ...systemPaths(container),
    ...cpuLimit(task),
    Links: orNull(links.map(([alias, name]) => `/${name}:/${containerName(task)}/${alias}`)),
  };
};

/** As in Docker, a tmpfs of `HostConfig.Tmpfs` is only shown there. */
const mountsOf = ({ mounts, dockerSettings }: ContainerSpec, { volumes }: Surroundings) => {
  type Written = {
    readonly Binds?: readonly string[];
    readonly Mounts?: readonly { readonly Target?: string }[];
    readonly Tmpfs?: object;
  };
  const settings = keptSettings(dockerSettings);
  const { Binds = [], Mounts = [], Tmpfs = {} } = settings.host as Written;
  const hidden = new Set([SHM, ...Object.keys(Tmpfs).map(cleanTarget)]);
  const shown = mounts.filter(({ target }) => !hidden.has(target));
  const binds = Binds.map((text) => text.split(":"));
  const modes = shown.flatMap(({ type, target }): [string, string][] => {
    const bind = binds.find(([, path = ""]) => cleanTarget(path) === target);
    if (bind !== undefined || Mounts.some(({ Target = "" }) => cleanTarget(Target) === target))
      return [[target, bind?.[2] || usualMode(type)]];
    return settings.volumes.map(cleanTarget).includes(target) ? [[target, ""]] : [];
  });
  return dockerMounts(shown, volumes, new Map(modes));
};

const networkSettings = (task: Task, surroundings: Surroundings) => {
  const isUp = hasProcess(task);
  const held = withHeldAddresses(task);
  const ports = new Map<string, { HostIp: string; HostPort: string }[] | null>();
  const container = task.spec!.container!;
  const image = surroundings.images.get(container.imageDigest) ?? {};
  // An exposed port that is not published is null.
  for (const port of exposedPorts(container, image)) ports.set(port, null);
  for (const port of task.ports) {
    const published = hostAddresses(port).map((HostIp) => ({ HostIp, HostPort: String(port.published) }));
    ports.set(portKey(port), [...(ports.get(portKey(port)) ?? []), ...published]);
  }
  const { NetworkID: _, ...defaultEndpoint } = networkAddresses(held, surroundings.networks).bridge ?? NO_ENDPOINT;
  return {
    Bridge: "",
    SandboxID: isUp ? containerId(task.id) : "",
    SandboxKey: isUp ? `/proc/${task.status?.pid}/ns/net` : "",
    Ports: isUp ? Object.fromEntries(ports) : {},
    HairpinMode: false,
    LinkLocalIPv6Address: "",
    LinkLocalIPv6PrefixLen: 0,
    SecondaryIPAddresses: null,
    SecondaryIPv6Addresses: null,
    // Those of the default network, for clients from before there were several.
    ...defaultEndpoint,
    Networks: dockerNetworks(held, surroundings.networks),
  };
};

const NO_ENDPOINT = {
  NetworkID: "",
  EndpointID: "",
  Gateway: "",
  GlobalIPv6Address: "",
  GlobalIPv6PrefixLen: 0,
  IPAddress: "",
  IPPrefixLen: 0,
  IPv6Gateway: "",
  MacAddress: "",
};

/** @param paths the files of the container on the node */
export const containerInspect = (
  task: Task,
  surroundings: Surroundings,
  paths?: ContainerPaths,
  healthLog?: HealthLog,
) => {
  // They are written at the first start.
  const files = containerState(task) === "created" ? undefined : paths;
  const container = task.spec!.container!;
  const image = surroundings.images.get(container.imageDigest) ?? {};
  const command = commandOf(container, image);
  const [program = "", ...args] = [...command.entrypoint, ...command.args];
  const defaults = {
    ...configOf(task, container, image, command),
    HostConfig: hostConfigOf(task, container, surroundings),
  };
  const { HostConfig, ...Config } = containerSettings.write(task.spec!, defaults, (path) => !OPTIONAL.test(path));
  return {
    Id: containerId(task.id),
    Created: timeText(task.meta?.createdAt ?? 0),
    Path: program,
    Args: args,
    State: stateOf(task, healthLog),
    Image: container.imageDigest,
    ResolvConfPath: files?.resolvConf ?? "",
    HostnamePath: files?.hostname ?? "",
    HostsPath: files?.hosts ?? "",
    LogPath: container.logging?.driver === "none" ? "" : (files?.log ?? ""),
    Name: `/${containerName(task)}`,
    RestartCount: task.status?.restarts ?? 0,
    Driver: "overlay2",
    Platform: "linux",
    MountLabel: "",
    ProcessLabel: "",
    AppArmorProfile: "",
    ExecIDs: null,
    HostConfig: { ...HostConfig, ...writtenHostConfig(task, container, surroundings) },
    GraphDriver: { Name: "overlay2", Data: null },
    Mounts: mountsOf(container, surroundings),
    Config,
    NetworkSettings: networkSettings(task, surroundings),
  };
};
