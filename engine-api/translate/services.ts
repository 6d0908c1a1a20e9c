import { fieldError } from "#base/errors.ts";
import { sameData } from "#base/same-data.ts";
import { enumFromDocker, enumOf, enumToDocker, listOf } from "#engine-api/translate/codecs.ts";
import { type Fields, fieldsOf } from "#engine-api/translate/fields.ts";
import { metaToDocker } from "#engine-api/translate/meta.ts";
import { omitEmpty } from "#engine-api/translate/omit-empty.ts";
import { BY_CALLER, settingFields } from "#engine-api/translate/setting-fields.ts";
import { taskSpecFromDocker, taskSpecToDocker } from "#engine-api/translate/task-spec.ts";
import { delayFromDocker, delayToDocker, timeText } from "#engine-api/translate/times.ts";
import { formsToKeep, withWrittenForms } from "#engine-api/translate/written-forms.ts";
import { contains } from "#net/model/cidr.ts";
import type { ServiceView } from "#proto/gen/control.ts";
import {
  type ContainerSpec,
  type Network,
  NetworkAttachmentConfig,
  PortConfig,
  type Service,
  ServiceMode,
  ServiceSpec,
  TaskSpec,
  type UpdateConfig,
} from "#proto/gen/types.ts";
import { familiarName } from "#proto/model/image.ts";
import { specName } from "#proto/model/object-names.ts";
import { isJob, replicaCounts, shownStatusOf, updateState } from "#proto/model/service.ts";
import { isDefaultNetwork } from "#specs/container/links.ts";
import { ingressPorts, MODES, PROTOCOLS } from "#specs/network/ports.ts";
import { FAILURE_ACTIONS } from "#specs/policies.ts";
import { withDefaults } from "#specs/service.ts";
import { withEffectivePolicies } from "#specs/update-policy.ts";

type Mode = Pick<ServiceSpec, "serviceMode" | "replicas" | "maxConcurrent">;

const modeFromDocker = (fields: Fields): Mode => {
  const given = ["Replicated", "Global", "ReplicatedJob", "GlobalJob"].filter((name) => fields.has(name));
  if (given.length > 1)
    throw fieldError("invalid", "Mode", "must specify only one service mode", `Choose ${given.join(" or ")}`);
  if (fields.has("Global")) return { serviceMode: ServiceMode.GLOBAL, replicas: 0, maxConcurrent: 0 };
  if (fields.has("GlobalJob")) return { serviceMode: ServiceMode.GLOBAL_JOB, replicas: 0, maxConcurrent: 0 };
  if (fields.has("ReplicatedJob")) {
    const job = fields.object("ReplicatedJob");
    const maxConcurrent = job.optionalInteger("MaxConcurrent") ?? 1;
    const replicas = job.optionalInteger("TotalCompletions") ?? maxConcurrent;
    return { serviceMode: ServiceMode.REPLICATED_JOB, replicas, maxConcurrent };
  }
  const replicas = fields.object("Replicated").optionalInteger("Replicas") ?? 1;
  return { serviceMode: ServiceMode.REPLICATED, replicas, maxConcurrent: 0 };
};

const modeToDocker = ({ serviceMode, replicas, maxConcurrent }: Mode): object => {
  switch (serviceMode) {
    case ServiceMode.GLOBAL:
      return { Global: {} };
    case ServiceMode.GLOBAL_JOB:
      return { GlobalJob: {} };
    case ServiceMode.REPLICATED_JOB:
      return { ReplicatedJob: { MaxConcurrent: maxConcurrent || replicas, TotalCompletions: replicas } };
    default:
      return { Replicated: { Replicas: replicas } };
  }
};

/** The delay of a policy for updates, and the fields that are shown even if they are empty. */
const updateToDocker = (config: UpdateConfig): object => ({
  Parallelism: 0,
  ...omitEmpty({ Delay: delayToDocker(config) }),
  Monitor: 0,
  MaxFailureRatio: 0,
  Order: "",
});

const portFromDocker = (fields: Fields): PortConfig =>
  PortConfig.fromPartial({
    name: fields.text("Name"),
    protocol: enumFromDocker(fields, "Protocol", PROTOCOLS),
    target: fields.integer("TargetPort"),
    published: fields.integer("PublishedPort"),
    mode: enumFromDocker(fields, "PublishMode", MODES),
    // An extension of Docker's API. Its clients would drop the field, so it is not shown to them (service-update.ts).
    hostIp: fields.text("HostIp"),
  });

export const portToDocker = ({ name, protocol, target, published, mode }: PortConfig): object => ({
  ...omitEmpty({ Name: name }),
  Protocol: enumToDocker(PROTOCOLS, protocol),
  TargetPort: target,
  ...omitEmpty({ PublishedPort: published }),
  PublishMode: enumToDocker(MODES, mode),
});

const settings = settingFields<ServiceSpec>("service", {
  serviceMode: BY_CALLER,
  replicas: BY_CALLER,
  maxConcurrent: BY_CALLER,
  ports: listOf(portFromDocker, portToDocker),
  "update.delayMs": BY_CALLER,
  "rollback.delayMs": BY_CALLER,
  // The managers explain why "rollback" is wrong here.
  "rollback.failureAction": enumOf(FAILURE_ACTIONS),
});

/** Reads the body of `POST /services/create` and `POST /services/{id}/update`. */
export const serviceFromDocker = (body: Record<string, unknown>): ServiceSpec => {
  const fields = fieldsOf(body);
  const delayIn = (name: string) =>
    fields.has(name) ? delayFromDocker(fields.object(name).integer("Delay")) : undefined;
  const spec = settings.read(fields, {
    annotations: { name: fields.text("Name") },
    task: taskSpecFromDocker(fields.object("TaskTemplate"), fields.objects("Networks")),
    ...modeFromDocker(fields.object("Mode")),
    update: delayIn("UpdateConfig"),
    rollback: delayIn("RollbackConfig"),
  });
  return ServiceSpec.fromPartial(spec);
};

/** With its digest, so that a client which asks for the present image by removing it differs from one that repeats what it has read. */
export const shownImageOf = ({ image, imageDigest }: ContainerSpec): string =>
  image.includes("@") || imageDigest === "" || imageDigest.includes(image)
    ? image
    : `${familiarName(image)}@${imageDigest}`;

const withShownImage = ({ task, ...spec }: ServiceSpec): ServiceSpec => {
  const container = task?.container && { ...task.container, image: shownImageOf(task.container) };
  return { ...spec, task: task && { ...task, container } };
};

/** Describes all that Docker's API can express of a spec, with its defaults. */
export const serviceSpecToDocker = (stored: ServiceSpec): Record<string, unknown> => {
  const spec = withShownImage(isJob(stored) ? { ...stored, update: undefined, rollback: undefined } : stored);
  return settings.write(spec, {
    Name: specName(spec),
    Labels: {},
    TaskTemplate: taskSpecToDocker(spec.task ?? TaskSpec.fromPartial({})),
    Mode: modeToDocker(spec),
    ...(spec.update && { UpdateConfig: updateToDocker(spec.update) }),
    ...(spec.rollback && { RollbackConfig: updateToDocker(spec.rollback) }),
    EndpointSpec: { Mode: "" },
  });
};

/** Adds to a spec the forms in which a client has written its fields. @param body the request from which the spec comes */
export const keepingForms = (spec: ServiceSpec, body: Record<string, unknown>): ServiceSpec => {
  const stored = serviceSpecToDocker(withDefaults(serviceFromDocker(body)));
  return { ...spec, dockerSettings: formsToKeep(fieldsOf(body), stored) };
};

/** Whether a service only has the network that the managers choose for services without networks. */
const isOnDefaultNetwork = ({ networks: configs }: TaskSpec, networks: ReadonlyMap<string, Network>): boolean => {
  const target = configs[0]?.target ?? "";
  return isDefaultNetwork(networks.get(target)) && sameData(configs, [NetworkAttachmentConfig.fromPartial({ target })]);
};

/** Describes a spec as its client has written it. Those of other clients always have their defaults. */
const writtenSpec = (spec: ServiceSpec, networks: ReadonlyMap<string, Network>, hasDefaults: boolean): object => {
  const { task, dockerSettings } = spec;
  if (task === undefined || dockerSettings === undefined) return serviceSpecToDocker(spec);
  // With ports in mode ingress, a service only has the default network if a user has named it.
  const isImplied = isOnDefaultNetwork(task, networks) && ingressPorts(spec.ports).length === 0;
  const shown = isImplied ? { ...spec, task: { ...task, networks: [] } } : spec;
  return withWrittenForms(serviceSpecToDocker(shown), dockerSettings, hasDefaults);
};

/** Clients expect the prefix length of the network too, as in "10.0.1.3/24". */
const vipsToDocker = (service: Service, networks: ReadonlyMap<string, Network>): object[] =>
  service.vips.flatMap(({ networkId, ipv4, ipv6 }) => {
    const subnets = networks.get(networkId)?.subnets ?? [];
    const withLength = (address: string): string => {
      const own = subnets.find(({ subnet }) => contains(subnet, address));
      return `${address}/${own?.subnet.split("/")[1] ?? (address.includes(":") ? 128 : 32)}`;
    };
    return [ipv4, ipv6]
      .filter((address) => address !== "")
      .map((address) => ({ NetworkID: networkId, Addr: withLength(address) }));
  });

const updateStatusToDocker = (service: Service): object | undefined => {
  const state = updateState(service);
  if (state === undefined) return undefined;
  const { startedAt, completedAt, message } = shownStatusOf(service)!;
  const end = completedAt !== 0 && { CompletedAt: timeText(completedAt) };
  return { State: state, StartedAt: timeText(startedAt), ...end, Message: message };
};

/**
 * @param networks by id
 * @param hasDefaults show the defaults of fields that the client has left out
 */
export const serviceToDocker = (
  service: Service,
  networks: ReadonlyMap<string, Network>,
  hasDefaults = false,
): object => {
  const spec = service.spec ?? ServiceSpec.fromPartial({});
  return {
    ...metaToDocker(service),
    // Clients that send a spec back read it without defaults, so what is unstated stays so.
    Spec: writtenSpec(hasDefaults ? withEffectivePolicies({ ...service, spec }) : spec, networks, hasDefaults),
    ...(service.previousSpec && { PreviousSpec: writtenSpec(service.previousSpec, networks, false) }),
    Endpoint: {
      Spec: settings.write(spec, { EndpointSpec: { Mode: "" } }).EndpointSpec,
      ...omitEmpty({ Ports: service.ports.map(portToDocker), VirtualIPs: vipsToDocker(service, networks) }),
    },
    ...omitEmpty({ UpdateStatus: updateStatusToDocker(service) }),
    ...(isJob(spec) && {
      JobStatus: {
        JobIteration: { Index: service.specVersion },
        LastExecution: timeText(service.runs?.startedAt || (service.meta?.updatedAt ?? 0)),
      },
    }),
  };
};

/** The numbers of tasks, for `GET /services?status=true`. */
export const serviceStatusToDocker = (view: ServiceView): object => {
  const { running, desired, completed } = replicaCounts(view);
  return { RunningTasks: running, DesiredTasks: desired, CompletedTasks: completed };
};
