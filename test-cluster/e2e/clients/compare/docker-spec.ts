// Converts a service spec to the JSON of Docker's Engine API (ServiceSpec in its specification), without fields that
// have their default value.
import {
  type ContainerSpec,
  EndpointMode,
  FailureAction,
  type FileReference,
  type HealthCheck,
  type Mount,
  type PortConfig,
  PortMode,
  PortProtocol,
  type Resources,
  RestartCondition,
  ServiceMode,
  type ServiceSpec,
  type UpdateConfig,
  UpdateOrder,
} from "#proto/gen/types.ts";

const NS_PER_MS = 1e6;

const CONDITIONS = { [RestartCondition.RESTART_NONE]: "none", [RestartCondition.RESTART_ON_FAILURE]: "on-failure" };
const ACTIONS = { [FailureAction.FAILURE_CONTINUE]: "continue", [FailureAction.FAILURE_ROLLBACK]: "rollback" };
const PROTOCOLS = { [PortProtocol.UDP]: "udp", [PortProtocol.SCTP]: "sctp" };

const named = (names: Readonly<Record<number, string>>, value: number): string | undefined => names[value];
const pairs = (given: Readonly<Record<string, string>>): string[] =>
  Object.entries(given).map(([name, value]) => `${name}=${value}`);

const hostLine = (written: string): string => {
  const at = written.indexOf(":");
  return `${written.slice(at + 1)} ${written.slice(0, at)}`;
};

const mount = ({ type, source, target, readOnly, tmpfsSizeBytes, noCopy, subpath, driverOpts, labels }: Mount) => ({
  Type: type,
  Source: source,
  Target: target,
  ReadOnly: readOnly,
  TmpfsOptions: { SizeBytes: tmpfsSizeBytes },
  VolumeOptions: { NoCopy: noCopy, Subpath: subpath, Labels: labels, DriverConfig: { Options: driverOpts } },
});

const healthCheck = (given: HealthCheck) => ({
  Test: given.test,
  Interval: given.intervalMs * NS_PER_MS,
  Timeout: given.timeoutMs * NS_PER_MS,
  Retries: given.retries,
  StartPeriod: given.startPeriodMs * NS_PER_MS,
  StartInterval: given.startIntervalMs * NS_PER_MS,
});

const container = (given: ContainerSpec) => ({
  Image: given.image,
  Command: given.command,
  Args: given.args,
  Env: pairs(given.env),
  Dir: given.dir,
  User: given.user,
  Hostname: given.hostname,
  Labels: given.labels,
  TTY: given.tty,
  ReadOnly: given.readOnly,
  Init: given.init,
  StopSignal: given.stopSignal,
  StopGracePeriod: (given.stopGraceMs ?? 0) * NS_PER_MS,
  CapabilityAdd: given.capAdd,
  CapabilityDrop: given.capDrop,
  Sysctls: given.sysctls,
  Hosts: given.hosts.map(hostLine),
  DNSConfig: { Nameservers: given.dns, Search: given.dnsSearch, Options: given.dnsOptions },
  Mounts: given.mounts.map(mount),
  Ulimits: given.ulimits.map(({ name, soft, hard }) => ({ Name: name, Soft: soft, Hard: hard })),
  Secrets: given.secrets.map((secret) => ({ SecretName: secret.name, File: file(secret) })),
  Configs: given.configs.map((config) => ({ ConfigName: config.name, File: file(config) })),
  OomScoreAdj: given.oomScoreAdj,
  Healthcheck: given.health && healthCheck(given.health),
});

const file = ({ target, uid, gid, mode }: FileReference) => ({
  Name: target,
  UID: String(uid),
  GID: String(gid),
  Mode: mode,
});

const resources = (given: Resources | undefined) =>
  given && {
    NanoCPUs: given.nanoCpus,
    MemoryBytes: given.memoryBytes,
    Pids: given.pids,
    GenericResources: given.generic.map(({ kind, count }) => ({ DiscreteResourceSpec: { Kind: kind, Value: count } })),
  };

const update = (given: UpdateConfig | undefined) =>
  given && {
    Parallelism: given.parallelism,
    Delay: given.delayMs * NS_PER_MS,
    FailureAction: named(ACTIONS, given.failureAction),
    Monitor: given.monitorMs * NS_PER_MS,
    MaxFailureRatio: given.maxFailureRatio,
    Order: given.order === UpdateOrder.START_FIRST ? "start-first" : undefined,
  };

const port = ({ protocol, target, published, mode }: PortConfig) => ({
  Protocol: named(PROTOCOLS, protocol),
  TargetPort: target,
  PublishedPort: published,
  PublishMode: mode === PortMode.HOST ? "host" : undefined,
});

const mode = ({ serviceMode, replicas, maxConcurrent }: ServiceSpec) => {
  if (serviceMode === ServiceMode.GLOBAL) return { Global: {} };
  if (serviceMode === ServiceMode.GLOBAL_JOB) return { GlobalJob: {} };
  if (serviceMode === ServiceMode.REPLICATED) return { Replicated: { Replicas: replicas } };
  return { ReplicatedJob: { TotalCompletions: replicas, MaxConcurrent: maxConcurrent } };
};

export const dockerSpec = (spec: ServiceSpec) => {
  const { container: given, restart, placement, networks = [], limits, reservations } = spec.task!;
  return {
    Name: spec.annotations!.name,
    Labels: spec.annotations!.labels,
    TaskTemplate: {
      ContainerSpec: container(given!),
      Resources: { Limits: resources(limits), Reservations: resources(reservations) },
      RestartPolicy: restart && {
        Condition: named(CONDITIONS, restart.condition),
        Delay: restart.delayMs * NS_PER_MS,
        MaxAttempts: restart.maxAttempts,
        Window: restart.windowMs * NS_PER_MS,
      },
      Placement: placement && {
        Constraints: placement.constraints,
        Preferences: placement.spread.map((key) => ({ Spread: { SpreadDescriptor: key } })),
        MaxReplicas: placement.maxReplicasPerNode,
      },
      Networks: networks.map(({ target, aliases }) => ({ Target: target, Aliases: aliases })),
      LogDriver: given!.logging && { Name: given!.logging.driver, Options: given!.logging.options },
    },
    Mode: mode(spec),
    UpdateConfig: update(spec.update),
    RollbackConfig: update(spec.rollback),
    EndpointSpec: {
      Mode: spec.endpointMode === EndpointMode.DNSRR ? "dnsrr" : undefined,
      Ports: spec.ports.map(port),
    },
  };
};
