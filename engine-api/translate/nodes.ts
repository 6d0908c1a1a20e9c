import { enumFromDocker } from "#engine-api/translate/codecs.ts";
import { type Fields, fieldsOf } from "#engine-api/translate/fields.ts";
import { metaToDocker } from "#engine-api/translate/meta.ts";
import { omitEmpty } from "#engine-api/translate/omit-empty.ts";
import { tlsInfo } from "#engine-api/translate/swarm.ts";
import { resourcesToDocker } from "#engine-api/translate/task-spec.ts";
import { CREATABLE_DRIVERS } from "#net/model/drivers.ts";
import type { NodeView } from "#proto/gen/control.ts";
import { type Cluster, type NodeAvailability, NodeSpec } from "#proto/gen/types.ts";
import { NODE_AVAILABILITIES, NODE_ROLES, nodeAvailability, nodeRole, nodeState } from "#proto/model/node.ts";
import { specName } from "#proto/model/object-names.ts";
import { machineArchitecture } from "#proto/model/platforms.ts";
import { LOG_DRIVERS } from "#specs/container/logging.ts";

/** Docker calls the driver of the network none "null". */
export const NETWORK_DRIVERS: readonly string[] = [...CREATABLE_DRIVERS, "host", "null"].sort();

const PLUGINS = [
  ...LOG_DRIVERS.map((name) => ({ Type: "Log", Name: name })),
  ...NETWORK_DRIVERS.map((name) => ({ Type: "Network", Name: name })),
  { Type: "Volume", Name: "local" },
];

/** Reads the field `Availability` of a request. */
export const availabilityFromDocker = (fields: Fields): NodeAvailability =>
  enumFromDocker(fields, "Availability", NODE_AVAILABILITIES);

/** Reads the body of `POST /nodes/{id}/update`. */
export const nodeFromDocker = (body: Record<string, unknown>): NodeSpec => {
  const fields = fieldsOf(body);
  return NodeSpec.fromPartial({
    annotations: { name: fields.text("Name"), labels: fields.map("Labels") },
    role: enumFromDocker(fields, "Role", NODE_ROLES),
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
      Role: nodeRole(node),
      Availability: nodeAvailability(node),
    },
    Description: {
      Hostname: description?.hostname ?? "",
      Platform: { Architecture: description && machineArchitecture(description.arch), OS: description?.os },
      Resources: resourcesToDocker(description?.resources),
      Engine: {
        EngineVersion: description?.engineVersion ?? "",
        ...omitEmpty({ Labels: description?.engineLabels }),
        Plugins: PLUGINS,
      },
      TLSInfo: tlsInfo(cluster),
    },
    Status: {
      State: nodeState(node),
      ...omitEmpty({ Message: status?.message }),
      Addr: status?.addr ?? "",
    },
    ...(manager && {
      ManagerStatus: { ...omitEmpty({ Leader: leader }), Reachability: reachability, Addr: manager.addr },
    }),
  };
};
