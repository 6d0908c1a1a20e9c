// What behaves differently in this release than in the previous one, although nobody changes a setting. No I/O.

import { naturalOrder } from "#base/text/natural-order.ts";
import { type Policy, PolicyMode } from "#proto/gen/policy.ts";
import {
  type ClusterSpec,
  FailureAction,
  type PortConfig,
  type Service,
  type Task,
  UpdateConfig,
  UpdateOrder,
} from "#proto/gen/types.ts";
import { type DataMount, dataOfService, isDataBind, isUnnamed } from "#proto/model/data.ts";
import { bindsOf, bindVolumesOf, overlaps } from "#proto/model/nested-paths.ts";
import { objectName, STACK_LABEL, stackOf } from "#proto/model/object-names.ts";
import { isRouted } from "#proto/model/route.ts";
import { isGlobal, isJob } from "#proto/model/service.ts";
import { narrowedPorts } from "#specs/policy/database-ports.ts";
import { coversMetadata, METADATA_ADDRESSES, namedAddresses } from "#specs/policy/metadata.ts";
import { needsOneWriter, undecidedData } from "#specs/replica-data.ts";
import { SAME_NODE_LABEL } from "#specs/same-node.ts";
import { withEffectivePolicies } from "#specs/update-policy.ts";
import { layoutTable } from "#tsctl/output/table.ts";

/** A cluster of the previous release. Its services have the `data` that their images will give them. */
export type Inventory = {
  readonly cluster: ClusterSpec | undefined;
  readonly services: readonly Service[];
  /** The standalone containers that run. */
  readonly containers?: readonly Task[];
  /** The id of the network host. Set only if the cluster has tunnels. */
  readonly tunnelledHostNetwork?: string | undefined;
};

/** Such as a service, and its mounts to which the change applies. */
export type Affected = readonly [name: string, detail: string];

type Rule = {
  readonly change: string;
  /** The setting that keeps the former behaviour. */
  readonly keep: string;
  find(inventory: Inventory): Affected[];
};

export type ChangedDefault = Pick<Rule, "change" | "keep"> & { readonly affected: readonly Affected[] };

/** @param detailsOf returns nothing for a service that stays as it is */
const servicesWith =
  (detailsOf: (service: Service, inventory: Inventory) => readonly string[]): Rule["find"] =>
  (inventory) =>
    inventory.services.flatMap((service): Affected[] => {
      const details = service.pendingDelete ? [] : [...new Set(detailsOf(service, inventory))];
      return details.length === 0 ? [] : [[objectName(service), details.join(", ")]];
    });

/** As the user has written it. */
const textOf = (mount: DataMount): string => {
  if (isUnnamed(mount)) return mount.target;
  return mount.kind === "bind" ? mount.hostPath : mount.source;
};

const newlyTied = (service: Service): string[] => {
  const wasMobile = ({ kind, driverOpts }: DataMount): boolean =>
    kind === "bind" || (kind === "named" && Object.keys(driverOpts).length > 0);
  return isGlobal(service.spec) ? [] : dataOfService(service).filter(wasMobile).map(textOf);
};

const newlyFollowing: Rule["find"] = (inventory) => {
  const written = inventory.services.flatMap(bindVolumesOf);
  const isWritten = (path: string): boolean => written.some(({ hostPath }) => overlaps(hostPath, path));
  const pathsOf = ({ spec }: Service): string[] =>
    isGlobal(spec) ? [] : bindsOf(spec!.task).flatMap(({ readOnly, source }) => (readOnly ? source : []));
  return servicesWith((service) => pathsOf(service).filter(isWritten))(inventory);
};

const stoppingFirst = (service: Service): string[] =>
  needsOneWriter(service)
    ? (["update", "rollback"] as const).filter((key) => service.spec![key]?.order === UpdateOrder.START_FIRST)
    : [];

const newlySaved = (service: Service, { cluster }: Inventory): string[] => {
  const hasSchedule = ({ source }: DataMount): boolean =>
    service.spec!.backups.some(({ volume, schedule }) => volume === source && schedule !== "");
  const unsaved = dataOfService(service).filter((mount) => !hasSchedule(mount));
  return cluster?.backup?.repository ? unsaved.map(textOf) : [];
};

/** A spec has only absolute paths, so it does not tell how the file has written them. */
const pathsOfStack = ({ spec }: Service): string[] => {
  if (!(STACK_LABEL in spec!.annotations!.labels)) return [];
  return spec!.task!.container!.mounts.flatMap((mount) =>
    isDataBind({ ...mount, readOnly: false }) ? mount.source : [],
  );
};

/**
 * The previous release has stored its defaults as if the user had stated them, so they last until the spec is sent again.
 * The failure action and the order may have been stated, which only the stack file tells.
 */
const withoutStoredDefaults = (service: Service): Service => {
  const spec = service.spec!;
  if (!(STACK_LABEL in spec.annotations!.labels)) return service;
  const update = UpdateConfig.fromPartial({ ...spec.update });
  if (update.order === UpdateOrder.STOP_FIRST) update.order = UpdateOrder.UPDATE_ORDER_UNSPECIFIED;
  if (update.failureAction === FailureAction.FAILURE_PAUSE)
    update.failureAction = FailureAction.FAILURE_ACTION_UNSPECIFIED;
  return { ...service, spec: { ...spec, update } };
};

/** @param detail shown for a service whose `field` gets another value */
const withOtherPolicy = (field: "order" | "failureAction", detail: string): Rule["find"] =>
  servicesWith((service) => {
    const [before, after] = [service, withoutStoredDefaults(service)].map(withEffectivePolicies);
    return before!.update === undefined || before!.update[field] === after!.update![field] ? [] : [detail];
  });

const secretsOfMigrations: Rule["find"] = (facts) => {
  const dependencies = facts.services.flatMap(({ spec }) => spec!.dependsOn);
  const awaited = new Set(dependencies.flatMap(({ service, completed }) => (completed ? service : [])));
  const isMigration = (service: Service): boolean =>
    service.spec!.schedule === undefined && (isJob(service.spec) || awaited.has(objectName(service)));
  const secretsOf = (service: Service): string[] => service.spec!.task!.container!.secrets.map(({ name }) => name);
  return servicesWith((service) => (isMigration(service) ? secretsOf(service) : []))(facts);
};

/** Like `servicesWith`, and for standalone containers too. */
const workloadsWith =
  (detailsOf: (policy: Policy | undefined, ports: readonly PortConfig[]) => readonly string[]): Rule["find"] =>
  (inventory) => [
    ...servicesWith(({ spec }) => detailsOf(spec!.task!.policy, spec!.ports))(inventory),
    ...(inventory.containers ?? []).flatMap(({ name, spec, ports }): Affected[] => {
      const details = [...new Set(detailsOf(spec?.policy, ports))];
      return details.length === 0 ? [] : [[name, details.join(", ")]];
    }),
  ];

const reachingMetadata = (policy: Policy | undefined): string[] => {
  if (namedAddresses(policy).length > 0) return [];
  if (policy?.allowTo === undefined || policy.mode === PolicyMode.POLICY_AUDIT) return ["no enforced allow_to"];
  return policy.allowTo.rules.filter(coversMetadata).map(({ peer }) => peer);
};

const newlyConfined: Rule["find"] = (inventory) => {
  const isPublished = (service: Service): boolean => isRouted(service) || service.spec!.ports.length > 0;
  const groups = new Set(inventory.services.filter(isPublished).map((service) => stackOf(service) || service.id));
  const detailOf = (service: Service): string => (stackOf(service) ? `stack ${stackOf(service)}` : "no stack");
  return servicesWith((service) => (groups.size > 1 && isPublished(service) ? [detailOf(service)] : []))(inventory);
};

const RULES: readonly Rule[] = [
  {
    change: "A replica stays on the node with these files, and waits while that is down or drained",
    keep: "give the mount x-same-on-all-nodes: true, or make a bind mount read-only",
    find: servicesWith(newlyTied),
  },
  {
    change: "A replica that reads these files starts on the node where a service writes them",
    keep: "give the mount x-same-on-all-nodes: true",
    find: newlyFollowing,
  },
  {
    change: "The files in an anonymous volume or an image's VOLUME outlive the task, and tie its replica to their node",
    keep: "mount a tmpfs there",
    find: servicesWith((service) => dataOfService(service).filter(isUnnamed).map(textOf)),
  },
  {
    change: "A replica with data stops before its next task starts, although the order is start-first",
    keep: `give a named volume the label ${SAME_NODE_LABEL}=true, or a bind mount or network volume x-same-on-all-nodes: true`,
    find: servicesWith(stoppingFirst),
  },
  {
    change:
      "The service gets no more replicas, and can't be created again, until it says whether they share these files",
    keep: `set max_replicas_per_node: 1 for separate files. To share them, give a volume the label ${SAME_NODE_LABEL}=true, or pin a service with a bind mount to its node`,
    find: servicesWith(({ spec }) => undecidedData(spec!).map(textOf)),
  },
  {
    change: "These files are saved in the backup repository, every night or on the cluster's schedule",
    keep: "give the volume or mount x-backup: false",
    find: servicesWith(newlySaved),
  },
  {
    change: "The state of the cluster is saved in the backup repository every night",
    keep: "run tsctl cluster update --backup-schedule none",
    find: ({ cluster }) =>
      cluster?.backup?.repository && cluster.backup.schedule === "" ? [["cluster", "no schedule"]] : [],
  },
  {
    change:
      "If the stack file has a relative path for these mounts, its next deployment must choose whether to ship them",
    keep: "give the mount x-ship: bind",
    find: servicesWith(pathsOfStack),
  },
  {
    change: "From its next deployment on, a new task starts while the old one runs, unless the stack file has an order",
    keep: "set order: stop-first in update_config and rollback_config",
    find: withOtherPolicy("order", "start-first"),
  },
  {
    change: "From its next deployment on, a failed update is rolled back, unless the stack file has a failure action",
    keep: "set failure_action: pause in update_config",
    find: withOtherPolicy("failureAction", "rollback"),
  },
  {
    change: "A rotation of these secrets no longer runs the job again",
    keep: "run tsctl service update --force after the rotation",
    find: secretsOfMigrations,
  },
  {
    change: "These published ports of databases admit only private addresses, nodes, containers and VPN clients",
    keep: "list all clients in allow_from, those on the internet by their CIDR or as outside",
    find: workloadsWith((policy, ports) =>
      narrowedPorts(policy, ports).map(({ port, protocol }) => `${port}/${protocol}`),
    ),
  },
  {
    change:
      "On a cloud, these can no longer get the node's credentials from its metadata service, unless they are on the network host",
    keep: `list all destinations in allow_to, with the service's address, such as ${METADATA_ADDRESSES[0]}`,
    find: workloadsWith(reachingMetadata),
  },
  {
    change: "These no longer reach the tasks of other stacks at their addresses on the ingress network",
    keep: "attach both services to a common network",
    find: newlyConfined,
  },
  {
    change: "At a node's address in the tunnel, other nodes reach only its published TCP ports",
    keep: "connect to another address of the node, or use an overlay network",
    find: servicesWith(({ spec }, { tunnelledHostNetwork }) =>
      spec!.task!.networks.some(({ target }) => target === tunnelledHostNetwork) ? ["network host"] : [],
    ),
  },
];

/** The changes that affect this cluster. */
export const changedDefaults = (inventory: Inventory): ChangedDefault[] =>
  RULES.flatMap(({ change, keep, find }) => {
    const affected = find(inventory).sort(([a], [b]) => naturalOrder(a, b));
    return affected.length === 0 ? [] : { change, keep, affected };
  });

export const changeText = ({ change, keep, affected }: ChangedDefault): string =>
  `${change}:\n${layoutTable(affected).replace(/^(?=.)/gm, "  ")}To keep it as it is, ${keep}.\n`;
