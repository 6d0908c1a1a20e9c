// The settings that a deployer may use. This is a list of what is allowed: a setting without a row is refused.
// The rows are held against the baseline profile of Kubernetes' Pod Security Standards, see docs/design/access.md.

import { type Issue, issueOf, type Problem } from "#base/errors.ts";
import { ownValue } from "#base/own-value.ts";
import type { NetworkSpec, ServiceSpec, SharedFileSpec } from "#proto/gen/types.ts";
import type { SpecName } from "#proto/versions.ts";
import { needsRole } from "./refusal.ts";
import * as is from "./setting-rules.ts";

type Rows = Readonly<Record<string, is.Rule>>;

/** Each value is allowed. Other settings of the same message need rows of their own. */
const free = (names: string): Rows => Object.fromEntries(names.split(/\s+/).map((name) => [name, is.free]));

const within = (paths: string, ...rows: readonly Rows[]): Rows =>
  Object.fromEntries(
    paths
      .split(" ")
      .flatMap((path) => rows.flatMap(Object.entries<is.Rule>).map(([name, rule]) => [`${path}.${name}`, rule])),
  );

const MOUNTS: Rows = {
  mounts: is.mount,
  ...within(
    "mounts",
    free("type source readOnly tmpfsSizeBytes tmpfsOptions noCopy subpath createSource imageDigest sameOnAllNodes"),
    {
      target: is.mountTarget,
      driverOpts: is.onlyWith("volume-options"),
      labels: is.volumeLabels,
      propagation: is.oneOf(["private", "rprivate", "slave", "rslave"], "privileged"),
      recursive: is.oneOf(["disabled", "readonly"], "privileged"),
      anonymous: is.free,
    },
  ),
};

const ISOLATION: Rows = {
  privileged: is.onlyWith("privileged"),
  capAdd: is.capability,
  devices: is.onlyWith("devices"),
  ...within("devices", free("source target permissions")),
  deviceRules: is.onlyWith("devices"),
  pidMode: is.onlyWith("host-namespaces"),
  utsMode: is.onlyWith("host-namespaces"),
  ipcMode: is.oneOf(["none", "private", "shareable"], "host-namespaces"),
  cgroupMode: is.oneOf(["private"], "host-namespaces"),
  usernsMode: is.free,
  securityOpts: is.securityOption,
  maskedPaths: is.onlyWith("unconfined"),
  readonlyPaths: is.onlyWith("unconfined"),
  ...within("maskedPaths readonlyPaths", free("paths")),
  runtimeAnnotations: is.onlyWith("unconfined"),
  sysctls: is.sysctls,
  oomScoreAdj: is.oomScore,
  oomKillDisable: is.onlyWith("priorities"),
  ulimits: is.ulimit,
  ...within("ulimits", free("name soft hard")),
};

const DISK: Rows = { path: is.disk, rate: is.free };

const CONTAINER: Rows = {
  // operations/images/images.ts decides on images, because that needs the answers of registries.
  ...free(`image imageDigest pullPolicy command args env dir user groups hostname tty openStdin stdinOnce readOnly init
    stopSignal stopGraceMs capDrop hosts dns dnsSearch dnsOptions exposedPorts memorySwapBytes memorySwappiness cpuShares
    cpusetCpus cpusetMems diskWeight`),
  labels: is.labels,
  ...MOUNTS,
  ...ISOLATION,
  secrets: is.file("secret"),
  configs: is.file("config"),
  registryAuth: is.registryAuth,
  ...within("secrets configs registryAuth", free("id name target uid gid mode signal shippedFrom")),
  ...within("logging", { driver: is.oneOf(["json-file", "local", "none"], "log-drivers"), options: is.free }),
  ...within("health", free("test intervalMs timeoutMs retries startPeriodMs startIntervalMs")),
  ...within("postStart preStop", free("command user dir env"), { privileged: is.onlyWith("privileged") }),
  ...within("consoleSize", free("rows columns")),
  ...within("diskLimits", within("readBps writeBps readIops writeIops", DISK)),
  ...within("deviceWeights", DISK),
  dockerSettings: is.unchanged((spec) => spec.task?.container?.dockerSettings),
};

const TASK: Rows = {
  ...free("forceUpdate drainMs onUnhealthy ingressBits egressBits"),
  ...within("container", CONTAINER),
  ...within("limits reservations", free("nanoCpus memoryBytes pids"), within("generic", free("kind count names")), {
    generic: is.onlyWith("devices"),
  }),
  ...within("restart", free("condition delayMs delayNs maxAttempts windowMs")),
  ...within("placement", free("constraints spread maxReplicasPerNode"), within("platforms", free("os architecture")), {
    avoid: is.ownService,
  }),
  networks: is.attachment,
  ...within("networks", free("target aliases ipv4 ipv6 mac linkLocal interfaceName gatewayPriority links driverOpts"), {
    sysctls: is.onlyWith("sysctls"),
  }),
  ...within(
    "policy",
    free("mode"),
    within("allowFrom.rules allowTo.rules", free("peer"), within("ports", free("protocol first last"))),
    { "allowTo.rules.peer": is.destination },
  ),
};

const SERVICE: Rows = {
  ...free("replicas serviceMode maxConcurrent endpointMode loadBalancing silentNodeMs requestLog"),
  ...within("canary", free("sharePercent forMs maxErrorsPercent promote")),
  ...within("autoscale", free("min max cpuPercent requests")),
  // admit.ts decides on the name and the stack of an object.
  ...within("annotations", { name: is.free, labels: is.labels }),
  task: is.userNamespace,
  ...within("task", TASK),
  ...within(
    "update rollback",
    free("parallelism delayMs delayNs failureAction monitorMs maxFailureRatio order deadlineMs"),
  ),
  ports: is.port,
  ...within(
    "ports",
    free("name protocol target published mode hostIp defaultHostIp allAddresses"),
    within("range", free("first last")),
  ),
  routes: is.route,
  ...within(
    "routes",
    free(`host path port scheme allowFrom sticky certificate certificateId redirect stripPath backend basicAuth
      basicAuthId issuer`),
  ),
  ...within("dependsOn", free("completed optional started"), { service: is.ownService }),
  ...within("schedule", free("cron timeZone overlap")),
  ...within(
    "backups",
    free("schedule consistent before isExcluded"),
    within("keep", free("last hourly daily weekly monthly yearly")),
    { volume: is.savedVolume },
  ),
  // Docker's clients would send it back as a part of root's next update.
  dockerSettings: is.unchanged((spec) => spec.dockerSettings),
};

const NETWORK: Rows = {
  ...free("internal attachable ipv4 ipv6 policyDefault dockerSettings"),
  ...within("annotations", free("name labels")),
  driver: is.oneOf(is.PLAIN_DRIVERS, "network-options"),
  options: is.networkOptions,
  // The subnet of a bridge becomes a route of the node, and policies recognise peers by their subnets.
  ipam: is.onlyWith("network-options"),
  ...within("ipam", free("subnet range gateway reserved")),
  ipamDriver: is.onlyWith("network-options"),
  ipamOptions: is.onlyWith("network-options"),
  configFrom: is.onlyWith("network-options"),
  configOnly: is.adminsOnly,
  ingress: is.adminsOnly,
  node: is.adminsOnly,
};

const FILE: Rows = { ...free("secret data templateDriver"), ...within("annotations", free("name labels")) };

/** By the paths of settings, as in proto/versions.ts. */
export const SETTING_RULES: Rows = {
  ...within("ServiceSpec", SERVICE),
  ...within("NetworkSpec", NETWORK),
  ...within("SharedFileSpec", FILE),
};

/** The paths of messages, whose fields have rows. */
const MESSAGES: ReadonlySet<string> = new Set(
  Object.keys(SETTING_RULES).flatMap((path) => [...path.matchAll(/\./g)].map(({ index }) => path.slice(0, index))),
);

const isSet = (path: string, value: unknown): boolean => {
  if (typeof value !== "object" || value === null || MESSAGES.has(path)) return Boolean(value);
  return (value instanceof Uint8Array ? value.length : Object.keys(value).length) > 0;
};

function* problemsOf(path: string, field: string, value: unknown, of: is.Subject): Generator<[string, Problem]> {
  if (Array.isArray(value)) {
    for (const [i, item] of value.entries()) yield* problemsOf(path, `${field}[${i}]`, item, of);
    return;
  }
  if (!isSet(path, value)) return;
  const rule = ownValue(SETTING_RULES, path);
  if (rule === undefined && !MESSAGES.has(path)) yield [field, needsRole(of.scope, "use this setting")];
  for (const { field: inner = "", ...problem } of [rule?.(value as never, of) ?? []].flat())
    yield [field + inner, problem];
  if (!MESSAGES.has(path)) return;
  for (const [name, inner] of Object.entries(value as object))
    yield* problemsOf(`${path}.${name}`, field === "" ? name : `${field}.${name}`, inner, of);
}

export type Spec = ServiceSpec | NetworkSpec | SharedFileSpec;

/** What the user may not have in a spec. It may be one of a request, or a stored one. */
export const settingIssues = (name: SpecName, spec: Spec, of: is.Subject): Issue[] =>
  [...problemsOf(name, "", spec, of)].map(([field, { reason, remedy }]) => issueOf(field, reason, remedy));
