import { type Fields, fieldsOf } from "#engine-api/translate/fields.ts";
import { metaToDocker } from "#engine-api/translate/meta.ts";
import { omitEmpty } from "#engine-api/translate/omit-empty.ts";
import { tlsInfo } from "#engine-api/translate/swarm.ts";
import { enumFromDocker, enumToDocker, resourcesToDocker } from "#engine-api/translate/task-spec.ts";
import { CREATABLE_DRIVERS } from "#net/model/drivers.ts";
import type { NodeView } from "#proto/gen/control.ts";
import { type Cluster, NodeAvailability, NodeRole, NodeSpec, NodeState } from "#proto/gen/types.ts";
import { specName } from "#proto/model/object-names.ts";
import { LOG_DRIVERS } from "#specs/container/logging.ts";

const ROLES = { worker: NodeRole.WORKER, manager: NodeRole.MANAGER } as const;
const AVAILABILITIES = {
  active: NodeAvailability.ACTIVE,
  pause: NodeAvailability.PAUSE,
  drain: NodeAvailability.DRAIN,
} as const;
const STATES = {
  unknown: NodeState.NODE_STATE_UNKNOWN,
  down: NodeState.NODE_DOWN,
  ready: NodeState.NODE_READY,
  disconnected: NodeState.NODE_DISCONNECTED,
} as const;

/** Docker names architectures as uname(1) does. */
const ARCHITECTURES: Readonly<Record<string, string>> = { amd64: "x86_64", arm64: "aarch64" };

/** Docker calls the driver of the network none "null". */
export const NETWORK_DRIVERS: readonly string[] = [...CREATABLE_DRIVERS, "host", "null"].sort();

const PLUGINS = [
  ...LOG_DRIVERS.map((name) => ({ Type: "Log", Name: name })),
  ...NETWORK_DRIVERS.map((name) => ({ Type: "Network", Name: name })),
  { Type: "Volume", Name: "local" },
];

/** Reads the field `Availability` of a request. */
export const availabilityFromDocker = (fields: Fields): NodeAvailability =>
  enumFromDocker(fields, "Availability", AVAILABILITIES);

/** Reads the body of `POST /nodes/{id}/update`. */
export const nodeFromDocker = (body: Record<string, unknown>): NodeSpec => {
  const fields = fieldsOf(body);
  return NodeSpec.fromPartial({
    annotations: { name: fields.text("Name"), labels: fields.map("Labels") },
    role: enumFromDocker(fields, "Role", ROLES),
    availability: availabilityFromDocker(fields),
  });
};

export const nodeToDocker = ({ node, reachability, leader }: NodeView, cluster: Cluster): object => {
  const { spec, description, status, manager } = node!;
  return {
    ...metaToDocker(node!),
    Spec: {
      ...omitEmpty({ Name: specName(spec) }),
      Labels: spec?.annotations?.labels ?? {},
      Role: enumToDocker<number>(ROLES, spec?.role),
      Availability: enumToDocker<number>(AVAILABILITIES, spec?.availability),
    },
    Description: {
      Hostname: description?.hostname ?? "",
      Platform: { Architecture: ARCHITECTURES[description?.arch ?? ""] ?? description?.arch, OS: description?.os },
      Resources: resourcesToDocker(description?.resources),
      Engine: {
        EngineVersion: description?.engineVersion ?? "",
        ...omitEmpty({ Labels: description?.engineLabels }),
        Plugins: PLUGINS,
      },
      TLSInfo: tlsInfo(cluster),
    },
    Status: {
      State: enumToDocker<number>(STATES, status?.state),
      ...omitEmpty({ Message: status?.message }),
      Addr: status?.addr ?? "",
    },
    ...(manager && {
      ManagerStatus: { ...omitEmpty({ Leader: leader }), Reachability: reachability, Addr: manager.addr },
    }),
  };
};
