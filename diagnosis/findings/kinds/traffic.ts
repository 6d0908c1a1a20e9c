// Canaries and autoscaling that can't decide.
import type { Cluster } from "#diagnosis/records/cluster.ts";
import { commandLine } from "../command-line.ts";
import { declareKind, type Fault, type Kind } from "../kind.ts";

const faultsOf = (
  { services }: Cluster,
  field: "undecidedCanary" | "missingLoad",
): Fault<{ service: string; reason: string }>[] =>
  services.flatMap(({ id, name, [field]: reason }) =>
    reason ? { args: { service: name, reason }, since: 0, about: ["services", name], concerns: [id] } : [],
  );

const canaryUndecided = declareKind({
  code: "canary_undecided",
  severity: "wrong",
  example: { service: "web", reason: "node2 sends no measurements" },
  title: ({ service }) => `The canary of ${service} has no verdict`,
  text: ({ service, reason }) =>
    `The update waits, because ${reason}. A promotion gives all replicas the untested version. To go back instead: ${commandLine`tsctl service rollback ${service}`}`,
  remedy: ({ service }) => commandLine`tsctl service promote ${service}`,
  find: (cluster) => faultsOf(cluster, "undecidedCanary"),
});

const loadMissing = declareKind({
  code: "load_missing",
  severity: "advice",
  example: { service: "web", reason: "node2 sends no measurements" },
  title: ({ service }) => `A part of the load of ${service} is unknown`,
  text: ({ reason }) => `${reason}. Meanwhile the service is not scaled down, and may be scaled up too little`,
  remedy: () => "tsctl node ls",
  find: (cluster) => faultsOf(cluster, "missingLoad"),
});

export const TRAFFIC_KINDS: readonly Kind[] = [canaryUndecided, loadMissing];
