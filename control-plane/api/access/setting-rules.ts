// The conditions under which a deployer may use a setting. settings.ts says which one applies to which setting.

import { posix } from "node:path";
import { attempt } from "#base/attempt.ts";
import type { Problem } from "#base/errors.ts";
import { isSameName } from "#base/text/same-name.ts";
import { matchesWildcard } from "#base/text/wildcard.ts";
import { resolveNetwork } from "#control-plane/operations/references.ts";
import { getsUserNamespace } from "#control-plane/scheduler/user-namespaces.ts";
import type { FileKind } from "#control-plane/state/types.ts";
import { BRIDGE_PREFIX, ENCRYPTED, MTU, REPLICATE } from "#net/model/option-values.ts";
import type { Route } from "#proto/gen/route.ts";
import {
  type FileReference,
  type Mount,
  type NetworkAttachmentConfig,
  type PortConfig,
  PortProtocol,
  type ServiceSpec,
  type TaskSpec,
  type Ulimit,
} from "#proto/gen/types.ts";
import { wildcardOf } from "#proto/model/certificate.ts";
import { objectName, STACK_LABEL, stackOf } from "#proto/model/object-names.ts";
import { specsOf } from "#proto/model/revision.ts";
import { DEFAULT_CAPABILITIES } from "#specs/container/capabilities.ts";
import { plainCapability } from "#specs/container/container.ts";
import { parsePortGrant, RANDOM_PORTS, SETTING_GRANTS, type SettingGrant } from "#specs/grants.ts";
import { addressNamedBy } from "#specs/policy/metadata.ts";
import { needsGrant, needsRole, needsStack, needsVolume } from "./refusal.ts";
import type { Scope } from "./scope.ts";

/** The object whose settings are checked. */
export type Subject = {
  readonly scope: Scope;
  readonly name: string;
  readonly stack: string;
  /** The stored spec of a service. */
  readonly before?: ServiceSpec | undefined;
  /** All that the service wants. */
  readonly ports?: readonly PortConfig[];
};

/** `field` follows that of the setting, such as ".source". */
type Found = Problem & { readonly field?: string };
/** It gets each item of a list by itself, and only values that are set. */
export type Rule<T = never> = (value: T, of: Subject) => Found | readonly Found[] | undefined;

const at = (field: string, problem: Problem | undefined): Found[] => (problem ? [{ ...problem, field }] : []);

export const free: Rule = () => undefined;

export const adminsOnly: Rule = (_, { scope }) => needsRole(scope, "use this setting");

const unlessGranted = (
  scope: Scope,
  grant: SettingGrant,
  what = `use ${SETTING_GRANTS[grant]}`,
): Problem | undefined => (scope.isGranted("setting", grant) ? undefined : needsGrant(scope, what, "setting", grant));

export const onlyWith =
  (grant: SettingGrant): Rule<unknown> =>
  (_, { scope }) =>
    unlessGranted(scope, grant);

export const oneOf =
  (values: readonly string[], grant: SettingGrant): Rule<string> =>
  (value, { scope }) =>
    values.includes(value) ? undefined : unlessGranted(scope, grant, `use ${JSON.stringify(value)}`);

export const unchanged =
  (read: (spec: ServiceSpec) => unknown): Rule<unknown> =>
  (value, { scope, before }) =>
    before !== undefined && read(before) === value ? undefined : needsRole(scope, "change this setting");

export const destination: Rule<string> = (peer, { scope }) =>
  attempt(() => addressNamedBy({ peer })) ? unlessGranted(scope, "metadata") : undefined;

export const capability: Rule<string> = (written, { scope }) => {
  const name = plainCapability(written);
  if (DEFAULT_CAPABILITIES.includes(name) || scope.isGranted("cap", name) || scope.isGranted("cap", "ALL"))
    return undefined;
  return needsGrant(scope, `add the capability ${name}`, "cap", name);
};

/** Nodes have no SELinux, so its labels have no effect. */
const SAFE_OPTIONS =
  /^(no-new-privileges([:=]\w+)?|label[:=].+|seccomp[:=]builtin|apparmor[:=](docker|tswarm)-default)$/;

export const securityOption: Rule<string> = (option, { scope }) =>
  SAFE_OPTIONS.test(option) ? undefined : unlessGranted(scope, "unconfined");

/** Also if a setting exempts an old service from the default. */
export const userNamespace: Rule<TaskSpec> = (spec, { scope }) => {
  if (scope.state.cluster()?.spec?.usernsMode !== "auto" || getsUserNamespace(scope.state, spec)) return undefined;
  const what = "leave the user namespace that is the cluster's default";
  return at(".container.usernsMode", unlessGranted(scope, "host-namespaces", what));
};

/** The runtime trusts what is in these folders while it sets the container up. */
const SYSTEM_FOLDER = /^\/(proc|sys|dev(?!\/shm(\/|$)))(\/|$)/;

export const mountTarget: Rule<string> = (target, { scope }) =>
  SYSTEM_FOLDER.test(posix.join("/", target)) || target.includes("{{")
    ? unlessGranted(scope, "unconfined", "mount at /proc, /sys or /dev, or at a template")
    : undefined;

/** The error of the node would tell whether another path exists. */
export const disk: Rule<string> = (path, { scope }) =>
  posix.normalize(path).startsWith("/dev/")
    ? undefined
    : unlessGranted(scope, "devices", "name a disk outside of /dev");

const SAFE_SYSCTLS = [
  ...["kernel.domainname", "kernel.shm_rmid_forced", "net.core.somaxconn"],
  ...["all", "default", "lo"].map((link) => `net.ipv6.conf.${link}.disable_ipv6`),
  ...`ip_local_port_range ip_local_reserved_ports ip_unprivileged_port_start ping_group_range tcp_fin_timeout
    tcp_keepalive_intvl tcp_keepalive_probes tcp_keepalive_time tcp_rmem tcp_syncookies tcp_wmem`
    .split(/\s+/)
    .map((name) => `net.ipv4.${name}`),
];

export const sysctls: Rule<Record<string, string>> = (values, { scope }) =>
  Object.keys(values)
    .filter((name) => !SAFE_SYSCTLS.includes(name.replaceAll("/", ".")))
    .flatMap((name) => unlessGranted(scope, "sysctls", `set ${name}`) ?? []);

export const oomScore: Rule<number> = (score, { scope }) =>
  score > 0 ? undefined : unlessGranted(scope, "priorities", "protect containers from the OOM killer");

export const ulimit: Rule<Ulimit> = ({ name }, { scope }) =>
  /^(nice|rtprio|rttime)$/i.test(name) ? unlessGranted(scope, "priorities", `set the ulimit ${name}`) : undefined;

const SAFE_NETWORK_OPTIONS = [MTU, ENCRYPTED, REPLICATE, `${BRIDGE_PREFIX}enable_icc`];

export const networkOptions: Rule<Record<string, string>> = (options, { scope }) =>
  Object.keys(options)
    .filter((name) => !SAFE_NETWORK_OPTIONS.includes(name))
    .flatMap((name) => at(`.${name}`, unlessGranted(scope, "network-options", `set ${name}`)));

const stackLabel = (labels: Record<string, string>, { scope }: Subject): Problem | undefined => {
  const stack = labels[STACK_LABEL];
  return stack === undefined || scope.hasStack(stack) ? undefined : needsStack(scope, `stack ${stack}`, stack);
};

/** Proxies that read Docker's API take their routes from these. */
const PROXY_LABEL = /^(traefik\.|caddy([._]|$))/i;

export const labels: Rule<Record<string, string>> = (values, of) => {
  const { scope, before } = of;
  const present = { ...before?.task?.container?.labels, ...before?.annotations?.labels };
  const refused = Object.entries(values).flatMap(([key, value]) => {
    const label = `${key}=${value}`;
    // Otherwise any deployer could lock out the others, with a policy that names their labels.
    const isHarmless = key === STACK_LABEL || label === "traefik.enable=false" || present[key] === value;
    if (isHarmless || scope.isGranted("label", label)) return [];
    const proxy = PROXY_LABEL.exec(key)?.[0];
    if (proxy) return at(`.${key}`, needsGrant(scope, "set labels for a proxy", "label", `${proxy}*`));
    const what = `set ${label}, which a policy of others trusts`;
    return scope.isTrustedLabel(label) ? at(`.${key}`, needsGrant(scope, what, "label", label)) : [];
  });
  return [...refused, ...at(`.${STACK_LABEL}`, stackLabel(values, of))];
};

export const volumeLabels: Rule<Record<string, string>> = stackLabel;

export const ownService: Rule<string> = (name, { scope }) => {
  const service = scope.state.serviceByName(name);
  if (service ? scope.hasStack(stackOf(service)) : scope.ownsName(name)) return undefined;
  return needsStack(scope, `service ${name}`, service ? stackOf(service) : "");
};

const fileProblem = (scope: Scope, kind: FileKind, name: string, id = ""): Problem | undefined => {
  // A former version has no name. The reference then has the one that was checked when the version was the present one.
  const files = [scope.state.get("file", id), scope.state.fileByName(kind, name)].filter((file) => file !== undefined);
  const isAllowed = (file: (typeof files)[number]): boolean =>
    scope.hasStack(stackOf(file)) ||
    (file.retired ? scope.isGranted(kind, name) && wasUsed(scope, file.id) : scope.isGranted(kind, objectName(file)));
  const isOwn = files.length > 0 ? files.every(isAllowed) : scope.ownsName(name) || scope.isGranted(kind, name);
  return isOwn ? undefined : needsGrant(scope, `use the ${kind} ${name}`, kind, name);
};

/** Whether a service or release of the user has this version of a secret or config. Its id does not show whose version it is. */
const wasUsed = (scope: Scope, id: string): boolean =>
  scope.committed.releasesWithConfig(id).some(({ stack }) => scope.hasStack(stack)) ||
  Iterator.from(scope.committed.all("service"))
    .filter((service) => scope.hasStack(stackOf(service)))
    .flatMap(specsOf)
    .some((spec) => {
      const { secrets = [], configs = [] } = spec?.task?.container ?? {};
      return [...secrets, ...configs].some((reference) => reference.id === id);
    });

export const file =
  (kind: FileKind): Rule<FileReference> =>
  ({ name, id }, { scope }) =>
    fileProblem(scope, kind, name, id);

/** Containers don't get these credentials, and the managers ask no registry with them for a deployer. */
export const registryAuth: Rule<FileReference> = ({ id, name }, { scope, before, name: service }) => {
  const known = [before, scope.committed.serviceByName(service)?.previousSpec];
  const isKept = known.some((spec) => spec?.task?.container?.registryAuth?.id === id);
  return isKept ? undefined : fileProblem(scope, "secret", name, id);
};

const TEMPLATE = /\{\{\s*\.(Service\.Name|Task\.Name|Task\.Slot|Task\.ID|Service\.ID|Node\.ID|Node\.Hostname)\s*\}\}/g;

/** The names that a template can result in. Undefined for a template that could compute any name. */
const volumePattern = (source: string, service: string): string | undefined => {
  const values: Readonly<Record<string, string>> = { "Service.Name": service, "Task.Name": `${service}.*` };
  const pattern = source.replaceAll(TEMPLATE, (_, field: string) => values[field] ?? "*");
  return pattern.includes("{{") ? undefined : pattern;
};

const volumeProblem = (source: string, { scope, name }: Subject, mayBeGranted: boolean): Problem | undefined => {
  const pattern = volumePattern(source, name);
  if (pattern === undefined)
    return {
      reason: `user ${scope.name} may not compute the name of a volume`,
      remedy: "Use only plain fields such as {{.Task.Slot}} and {{.Node.Hostname}}",
    };
  if (scope.ownsVolume(pattern) || (mayBeGranted && scope.isGranted("volume", pattern))) return undefined;
  return mayBeGranted ? needsGrant(scope, `use the volume ${source}`, "volume", pattern) : needsVolume(scope, source);
};

/** A node also applies the options of a volume to mounts without any, and these options can name its own files. */
export const storedOptionsProblem = (scope: Scope, pattern: string): Problem | undefined => {
  if (scope.isGranted("setting", "volume-options")) return undefined;
  const name = scope.volumesWithOptions(pattern).find((volume) => !scope.isGranted("volume", volume));
  return name ? needsGrant(scope, `use the volume ${name}, which has driver options`, "volume", name) : undefined;
};

export const savedVolume: Rule<string> = (source, of) => volumeProblem(source, of, false);

export const mount: Rule<Mount> = ({ type, source, readOnly }, of) => {
  if (type === "tmpfs") return undefined;
  // The name would only be known on the node, after the managers have checked it.
  if (type === "image") return source.includes("{{") ? needsRole(of.scope, "compute the name of an image") : undefined;
  if (type === "volume" || type === "") {
    if (source === "") return undefined;
    const problem = volumeProblem(source, of, true) ?? storedOptionsProblem(of.scope, volumePattern(source, of.name)!);
    return at(".source", problem);
  }
  // Not the paths below it, because the user's containers could make each of them a symbolic link.
  const granted = of.scope.grants("bind");
  if (type === "bind" && (granted.includes(source) || (readOnly && granted.includes(`${source}:ro`)))) return undefined;
  const what = `mount ${source} of the node`;
  return at(".source", needsGrant(of.scope, what, "bind", readOnly ? `${source}:ro` : source));
};

export const shortNameOf = ({ name, stack }: Pick<Subject, "name" | "stack">): string =>
  name.startsWith(`${stack}_`) ? name.slice(stack.length + 1) : name;

export const PLAIN_DRIVERS: readonly string[] = ["overlay", "bridge"];
const PINS = ["ipv4", "ipv6", "mac", "linkLocal"] as const;

export const attachment: Rule<NetworkAttachmentConfig> = (config, of) => {
  const { scope } = of;
  const network = attempt(() => resolveNetwork(scope.state, config.target));
  const name = network ? objectName(network) : config.target;
  const driver = network?.spec?.driver;
  const isOwn = network ? scope.hasStack(stackOf(network)) : scope.ownsName(name);
  // An admin may have put a network into the stack that leads to the LAN of the nodes.
  const isPlain = !driver || PLAIN_DRIVERS.includes(driver) || scope.isGranted("setting", "network-options");
  if (driver === "none" || (isOwn && isPlain)) return undefined;
  // No pattern should include the node's own network by accident.
  const isGranted = driver === "host" ? scope.grants("network").includes(name) : scope.isGranted("network", name);
  if (!isGranted) return needsGrant(scope, `use the network ${name}`, "network", name);
  const isFree = (alias: string): boolean =>
    isSameName(alias, shortNameOf(of)) ||
    scope.isGranted("alias", alias) ||
    (!alias.includes(".") && scope.ownsName(alias));
  const aliases = config.aliases.filter((alias) => !isFree(alias));
  return [
    ...aliases.flatMap((alias) =>
      at(".aliases", needsGrant(scope, `have the name ${alias} on ${name}`, "alias", alias)),
    ),
    ...PINS.filter((pin) => config[pin].length > 0).flatMap((pin) =>
      at(`.${pin}`, unlessGranted(scope, "network-options", `choose its addresses on ${name}`)),
    ),
  ];
};

const PROTOCOLS: Partial<Record<PortProtocol, string>> = { [PortProtocol.UDP]: "udp", [PortProtocol.SCTP]: "sctp" };

export const port: Rule<PortConfig> = ({ published, range, protocol: number }, { scope, ports = [] }) => {
  const { first, last } = published === 0 && range ? range : { first: published, last: published };
  const granted = scope.grants("port");
  if (first === 0)
    return granted.includes(RANDOM_PORTS)
      ? undefined
      : needsGrant(scope, "publish a random port", "port", RANDOM_PORTS);
  const protocol = PROTOCOLS[number] ?? "tcp";
  const ranges = granted.flatMap((text) => parsePortGrant(text) ?? []);
  if (ranges.some((one) => one.protocol === protocol && one.first <= first && last <= one.last)) return undefined;
  // A range in a stack file arrives as single ports, and gets one message.
  const wanted = new Set(ports.flatMap((other) => (other.protocol === number ? other.published : [])));
  let end = last;
  while (wanted.has(end + 1)) end++;
  const text = `${first === end ? first : `${first}-${end}`}${protocol === "tcp" ? "" : `/${protocol}`}`;
  return needsGrant(scope, `publish the port ${text}`, "port", text);
};

/** A longer path or a more exact host would take requests from another stack. So a pattern does not include the hosts of others. */
const hasHost = (scope: Scope, host: string): boolean => {
  const granted = scope.grants("host");
  if (granted.includes(host)) return true;
  const isNew = scope.committed.servicesByHost(host).length === 0;
  const serving = scope.committed.servicesByHost(isNew ? (wildcardOf(host) ?? host) : host);
  const isFree = serving.every((service) => scope.hasStack(stackOf(service)));
  return isFree && granted.some((pattern) => matchesWildcard(pattern, host));
};

export const route: Rule<Route> = (
  { host: written, certificate, certificateId, basicAuth, basicAuthId },
  { scope },
) => {
  const host = written.toLowerCase();
  return [
    ...at("", hasHost(scope, host) ? undefined : needsGrant(scope, `have routes for ${host}`, "host", host)),
    ...at(".certificate", certificate ? fileProblem(scope, "secret", certificate, certificateId) : undefined),
    ...at(".basicAuth", basicAuth ? fileProblem(scope, "secret", basicAuth, basicAuthId) : undefined),
  ];
};
