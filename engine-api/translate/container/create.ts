// Translates the body of `POST /containers/create` into the spec of a standalone container.

import { fieldError, TswarmError } from "#base/errors.ts";
import { ownValue } from "#base/own-value.ts";
import { consoleSizeOf } from "#engine-api/translate/container/console-size.ts";
import { settingsToKeep } from "#engine-api/translate/container/docker-settings.ts";
import { setVariables } from "#engine-api/translate/container/environment.ts";
import { checkConflicts } from "#engine-api/translate/container/host-config-checks.ts";
import { cleanTarget, mountFromDocker, SHM } from "#engine-api/translate/container/mounts.ts";
import { containerSettings } from "#engine-api/translate/container/settings.ts";
import { checkSupported } from "#engine-api/translate/container/unsupported-settings.ts";
import { type Fields, fieldsOf } from "#engine-api/translate/fields.ts";
import type { ImageConfig } from "#engine-api/translate/image/config.ts";
import { attachmentFromDocker } from "#engine-api/translate/networks.ts";
import { isEmpty } from "#engine-api/translate/omit-empty.ts";
import { graceMsOf, nsOf } from "#engine-api/translate/times.ts";
import { RunContainerRequest } from "#proto/gen/control.ts";
import {
  type ContainerSpec,
  type DeepPartial,
  type Device,
  Mount,
  NetworkAttachmentConfig,
  type PathList,
  PortConfig,
  PortMode,
  RestartCondition,
  RestartPolicy,
} from "#proto/gen/types.ts";
import { AUTO_REMOVE_LABEL } from "#proto/model/container.ts";
import { DOMAIN_SYSCTL } from "#specs/container/container.ts";
import { ALL_PERMISSIONS } from "#specs/container/devices.ts";
import { gpuDevices, gpuIds } from "#specs/container/gpus.ts";
import { parseLinks } from "#specs/container/links.ts";
import { isLogDriver } from "#specs/container/logging.ts";
import { MOUNT_TYPES, parseTmpfs, parseVolumeFlag } from "#specs/container/mount-text.ts";
import { driverProblem } from "#specs/container/volume-options.ts";
import { publishOthers } from "#specs/network/exposed-ports.ts";
import { PROTOCOLS } from "#specs/network/ports.ts";
import { CONTAINER_RESTARTS } from "#specs/policies.ts";
import { quotaToNanoCpus } from "#specs/quantities.ts";

const invalid = (message: string): TswarmError => new TswarmError("invalid", message);

const checkHealthCheck = (json: Fields): void => {
  if (json.integer("Retries") < 0) throw invalid("Retries in Healthcheck cannot be negative");
  for (const field of ["Interval", "Timeout", "StartPeriod", "StartInterval"]) {
    const ns = json.integer(field);
    if (ns !== 0 && ns < nsOf(1)) throw invalid(`${field} in Healthcheck cannot be less than 1ms`);
  }
};

const PORT = /^(\d{1,5})(?:-(\d{1,5}))?(?:\/(\w+))?$/;

/** Parses "80/tcp" or "8000-8010/udp". */
const parsePorts = (text: string): { readonly first: number; readonly last: number; readonly protocol: string } => {
  const [, first = "", last = first, protocol = "tcp"] = PORT.exec(text.toLowerCase()) ?? [];
  const [from, to] = [Number(first), Number(last)];
  if (first === "" || !Object.hasOwn(PROTOCOLS, protocol) || from < 1 || to > 65_535 || to < from)
    throw invalid(`invalid port specification: "${text}"`);
  return { first: from, last: to, protocol };
};

/**
 * The bindings of a port. An empty list means any free port. "0.0.0.0" and "::" both mean all addresses here, so only one of them is
 * kept for each port of the node.
 */
const distinctBindings = (bindings: Fields, key: string): Fields[] => {
  const given = bindings.objects(key);
  if (given.length === 0) return bindings.has(key) ? [fieldsOf({})] : [];
  const ofIpv4 = given.filter((binding) => ["", "0.0.0.0"].includes(binding.text("HostIp")));
  const ports = new Set(ofIpv4.map((binding) => binding.text("HostPort")));
  return given.filter((binding) => binding.text("HostIp") !== "::" || !ports.has(binding.text("HostPort")));
};

const publishedPorts = (config: Fields, host: Fields, image: ImageConfig): PortConfig[] => {
  if (["host", "none"].includes(host.text("NetworkMode")) || config.flag("NetworkDisabled")) return [];
  const bindings = host.object("PortBindings");
  const port = (target: number, protocol: string, published: number, hostIp = ""): PortConfig =>
    PortConfig.fromPartial({ target, protocol: PROTOCOLS[protocol]!, published, hostIp, mode: PortMode.HOST });
  const bound = Object.keys(bindings.sent).flatMap((key) => {
    const { first, protocol } = parsePorts(key);
    return distinctBindings(bindings, key).map((binding) => {
      const hostPort = binding.text("HostPort");
      const { first: from, last: to } = ["", "0"].includes(hostPort) ? { first: 0, last: 0 } : parsePorts(hostPort);
      const hostIp = binding.text("HostIp");
      if (from === to) return port(first, protocol, from, hostIp);
      return { ...port(first, protocol, 0, hostIp), range: { first: from, last: to } };
    });
  });
  if (!host.flag("PublishAllPorts")) return bound;
  return [...bound, ...publishOthers([...Object.keys(image.ExposedPorts ?? {}), ...exposedBy(config)], bound)];
};

const exposedBy = (config: Fields): string[] => {
  const ports = Object.keys(config.object("ExposedPorts").sent);
  for (const port of ports) parsePorts(port);
  return ports;
};

const shortMount = (text: string): Mount => {
  const [source = "", target = source, mode] = text.split(":");
  const wrong = (reason: string): TswarmError => invalid(`invalid volume specification: '${text}': ${reason}`);
  if (cleanTarget(target) === "/") throw wrong("invalid specification: destination can't be '/'");
  const mount = parseVolumeFlag(text);
  if (!("reason" in mount)) return mount;
  if (!target.startsWith("/")) throw wrong(`invalid mount path: '${target}' mount path must be absolute`);
  if (mode !== undefined && !("reason" in parseVolumeFlag(`${source}:${target}`)))
    throw invalid(`invalid mode: ${mode}. ${mount.remedy}.`);
  throw wrong(`${mount.reason}. ${mount.remedy}.`);
};

const tmpfsMount = (target: string, options: string): Mount => {
  if (!target.startsWith("/")) throw invalid(`invalid mount path: '${target}' mount path must be absolute`);
  const mount = parseTmpfs(options === "" ? target : `${target}:${options}`);
  if ("reason" in mount) throw invalid(`invalid volume specification: ${mount.reason}. ${mount.remedy}.`);
  return mount;
};

const MOUNT_OPTIONS = { bind: "BindOptions", volume: "VolumeOptions" };

const longMount = (json: Fields): Mount => {
  const type = json.text("Type");
  const wrong = (reason: string): TswarmError => invalid(`invalid mount config for type "${type}": ${reason}`);
  const target = json.text("Target");
  if (target === "") throw wrong("field Target must not be empty");
  if (!MOUNT_TYPES.includes(type)) throw wrong(`mount type unknown. Use ${MOUNT_TYPES.join(", ")}`);
  if (cleanTarget(target) === "/") throw wrong("invalid specification: destination can't be '/'");
  const source = json.text("Source");
  if (["bind", "image"].includes(type) && source === "") throw wrong("field Source must not be empty");
  for (const path of type === "bind" ? [target, source] : [target])
    if (!path.startsWith("/")) throw wrong(`invalid mount path: '${path}' mount path must be absolute`);
  for (const [other, options] of Object.entries(MOUNT_OPTIONS))
    if (other !== type && json.has(options)) throw wrong(`field ${options} must not be specified`);
  const volume = json.object("VolumeOptions");
  const problem = driverProblem(volume.object("DriverConfig").text("Name"));
  if (problem !== undefined) throw invalid(`invalid mount config: ${problem.reason}. ${problem.remedy}.`);
  return mountFromDocker(json);
};

/** All mounts, with a volume for each path that the image declares and nothing else is mounted at. */
const mountsOf = (config: Fields, host: Fields, image: ImageConfig): Mount[] => {
  const given = [
    ...host.texts("Binds").map(shortMount),
    ...host.objects("Mounts").map(longMount),
    ...Object.entries(host.map("Tmpfs")).map(([target, options]) => tmpfsMount(target, options)),
  ].map((mount) => ({ ...mount, target: cleanTarget(mount.target) }));
  const shmSize = host.integer("ShmSize");
  if (shmSize < 0) throw invalid("SHM size can not be less than 0");
  if (shmSize > 0 && !given.some(({ target }) => target === SHM))
    given.push(Mount.fromPartial({ type: "tmpfs", target: SHM, tmpfsSizeBytes: shmSize }));
  const targets = new Set<string>();
  for (const { target } of given) {
    if (target === "/") throw invalid("invalid specification: destination can't be '/'");
    if (targets.has(target)) throw invalid(`Duplicate mount point: ${target}`);
    targets.add(target);
  }
  const declared = Object.keys({ ...image.Volumes, ...config.object("Volumes").sent }).map(cleanTarget);
  const anonymous = [...new Set(declared)].filter((target) => !targets.has(target));
  return [...given, ...anonymous.map((target) => Mount.fromPartial({ type: "volume", target }))];
};

/** Docker's names for the network of a container that has not chosen one. */
const DEFAULT_NETWORKS = new Set(["", "default", "bridge"]);

const networksOf = (body: Fields, host: Fields): NetworkAttachmentConfig[] => {
  const mode = host.text("NetworkMode");
  if (body.flag("NetworkDisabled")) return [NetworkAttachmentConfig.fromPartial({ target: "none" })];
  const first = DEFAULT_NETWORKS.has(mode) ? "bridge" : mode;
  const attachments = body
    .object("NetworkingConfig")
    .entries("EndpointsConfig")
    .map(([name, settings]) => attachmentFromDocker(DEFAULT_NETWORKS.has(name) ? "bridge" : name, settings));
  // As in Docker, endpoints replace the network of NetworkMode, which may be the default, or the id of one of them.
  const replacement = /^(host|none|container:.*)$/.test(mode) ? undefined : attachments[0];
  const main =
    attachments.find(({ target }) => target === first) ??
    replacement ??
    NetworkAttachmentConfig.fromPartial({ target: first });
  main.mac ||= body.text("MacAddress");
  main.links = { ...parseLinks(host.texts("Links")), ...main.links };
  return [main, ...attachments.filter((attachment) => attachment !== main)];
};

/** @param host the object with the field `RestartPolicy` */
export const restartPolicy = (host: Fields): RestartPolicy => {
  const json = host.object("RestartPolicy");
  const name = json.text("Name");
  const maxAttempts = json.integer("MaximumRetryCount");
  const condition = ownValue(CONTAINER_RESTARTS, name || "no");
  if (condition === undefined)
    throw invalid(
      `invalid restart policy: unknown policy '${name}'; use one of 'no', 'always', 'on-failure', or 'unless-stopped'`,
    );
  if (maxAttempts !== 0 && condition !== RestartCondition.RESTART_ON_FAILURE)
    throw invalid("invalid restart policy: maximum retry count can only be used with 'on-failure'");
  if (maxAttempts < 0) throw invalid("invalid restart policy: maximum retry count cannot be negative");
  return RestartPolicy.fromPartial({ condition, maxAttempts });
};

/** CPUs are a number, or a quota of microseconds in each period. */
const nanoCpusOf = (host: Fields): number =>
  host.integer("NanoCpus") || quotaToNanoCpus(host.integer("CpuQuota"), host.integer("CpuPeriod"));

/** Clients look for these words. */
const logDriver = (log: Fields): string => {
  const driver = log.text("Type") || "json-file";
  if (!isLogDriver(driver)) throw invalid(`logger: no log driver named '${driver}' is registered`);
  return driver;
};

/** Clients send GPUs and CDI devices, such as "nvidia.com/gpu=all", as requests to a driver. */
const requestedDevices = (request: Fields): Device[] => {
  const [driver, named, count] = [request.text("Driver"), request.texts("DeviceIDs"), request.integer("Count")];
  if (named.length === 0 && count === 0) return [];
  const ids = named.length > 0 ? named : gpuIds(String(count));
  if (ids === undefined)
    throw fieldError(
      "invalid",
      request.path("Count"),
      `${count} is not a number of GPUs`,
      "Use 1 to 99, or -1 for all",
    );
  const devices = gpuDevices(ids, driver);
  if (devices !== undefined) return devices;
  const reason = `could not select device driver ${JSON.stringify(driver)}`;
  throw fieldError("invalid", request.path("Driver"), reason, "Use nvidia, amd or cdi");
};

const deviceOf = (json: Fields): Device => ({
  source: json.text("PathOnHost"),
  target: json.text("PathInContainer") || json.text("PathOnHost"),
  permissions: json.text("CgroupPermissions") || ALL_PERMISSIONS,
});

/**
 * Clients remove the entrypoint of the image in two ways. Docker's command line sends [""], which also drops the command of the
 * image. Compose sends [], which keeps it.
 */
const programOf = (body: Fields, image: ImageConfig): Pick<ContainerSpec, "command" | "args"> => {
  const entrypoint = body.command("Entrypoint");
  const args = body.command("Cmd") ?? [];
  if (entrypoint?.length !== 0) return { command: entrypoint ?? [], args };
  return { command: [""], args: args.length > 0 ? args : [...(image.Cmd ?? [])] };
};

/** An empty list removes the defaults. Docker's command line sends two for the option systempaths=unconfined. */
const pathList = (host: Fields, name: string): PathList | undefined =>
  host.has(name) ? { paths: host.texts(name) } : undefined;

/** The fields that `containerSettings` leaves to its caller, and those that are not in the table of settings. */
const containerSpec = (body: Fields, host: Fields, image: ImageConfig): DeepPartial<ContainerSpec> => {
  const domain = body.text("Domainname");
  const labels = body.map("Labels");
  const stopTimeout = body.optionalInteger("StopTimeout");
  return {
    ...programOf(body, image),
    env: setVariables(body.texts("Env")),
    labels: host.flag("AutoRemove") ? { ...labels, [AUTO_REMOVE_LABEL]: "true" } : labels,
    consoleSize: consoleSizeOf(host),
    openStdin: body.flag("OpenStdin"),
    stdinOnce: body.flag("StdinOnce"),
    stopGraceMs: stopTimeout === undefined ? undefined : graceMsOf(stopTimeout),
    sysctls: { ...(domain !== "" && { [DOMAIN_SYSCTL]: domain }), ...host.map("Sysctls") },
    mounts: mountsOf(body, host, image),
    logging: { driver: logDriver(host.object("LogConfig")) },
    health: isEmpty(body.value("Healthcheck")) ? undefined : {},
    devices: [...host.objects("Devices").map(deviceOf), ...host.objects("DeviceRequests").flatMap(requestedDevices)],
    maskedPaths: pathList(host, "MaskedPaths"),
    readonlyPaths: pathList(host, "ReadonlyPaths"),
    exposedPorts: exposedBy(body),
    dockerSettings: settingsToKeep(body),
  };
};

/** Old clients write these beside HostConfig, and Docker still reads them there. */
const MOVED = ["Memory", "MemorySwap", "CpuShares", "CpusetCpus", "VolumeDriver"];

/** Returns the body of a request with these fields in HostConfig. */
export const withMovedFields = (body: Fields): Fields => {
  const host = body.object("HostConfig");
  const moved = MOVED.filter((name) => body.value(name) && !host.value(name)).map((name) => [name, body.value(name)]);
  return moved.length === 0
    ? body
    : fieldsOf({ ...body.sent, HostConfig: { ...host.sent, ...Object.fromEntries(moved) } });
};

/**
 * Returns the request for the managers, which only creates the container. Throws `invalid` for fields with wrong values.
 * @param image the configuration of the image
 */
export const createRequest = (name: string, body: Fields, image: ImageConfig): RunContainerRequest => {
  const host = body.object("HostConfig");
  checkSupported(host);
  checkConflicts(host);
  checkHealthCheck(body.object("Healthcheck"));
  const restart = restartPolicy(host);
  if (host.flag("AutoRemove") && restart.condition !== RestartCondition.RESTART_NONE)
    throw invalid("can't create 'AutoRemove' container with restart policy");
  const spec = containerSettings.read(body, {
    container: containerSpec(body, host, image),
    limits: { nanoCpus: nanoCpusOf(host) },
    reservations: {},
    restart,
    networks: networksOf(body, host),
  });
  return RunContainerRequest.fromPartial({ name, noStart: true, spec, ports: publishedPorts(body, host, image) });
};
