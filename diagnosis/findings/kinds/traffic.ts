// Canaries and autoscaling that can't decide.

import type { Cluster, Service } from "#diagnosis/records/cluster.ts";
import { commandLine } from "../command-line.ts";
import { declareKind, type Fault, type Kind } from "../kind.ts";
import { noRollbackText } from "./services.ts";

const faultsOf = <A>(
  { services }: Cluster,
  field: "undecidedCanary" | "missingLoad",
  moreArgs: (service: Service) => A,
): Fault<{ service: string; reason: string } & A>[] =>
  services.flatMap((service) => {
    const { id, name, [field]: reason } = service;
    if (!reason) return [];
    const args = { service: name, reason, ...moreArgs(service) };
    return { args, since: 0, about: ["services", name], concerns: [id] };
  });

const canaryUndecided = declareKind({
  code: "canary_undecided",
  severity: "wrong",
  example: { service: "web", reason: "node2 sends no measurements", rollbackRefusal: "" },
  title: ({ service }) => `The canary of ${service} has no verdict`,
  text({ service, reason, rollbackRefusal }) {
    const back = rollbackRefusal
      ? noRollbackText(rollbackRefusal)
      : `To go back instead: ${commandLine`tsctl service rollback ${service}`}`;
    return `The update waits, because ${reason}. A promotion gives all replicas the untested version. ${back}`;
  },
  remedy: ({ service }) => commandLine`tsctl service promote ${service}`,
  find: (cluster) => faultsOf(cluster, "undecidedCanary", ({ rollbackRefusal = "" }) => ({ rollbackRefusal })),
});

const loadMissing = declareKind({
  code: "load_missing",
  severity: "advice",
  example: { service: "web", reason: "node2 sends no measurements" },
  title: ({ service }) => `A part of the load of ${service} is unknown`,
  text: ({ reason }) => `${reason}. Meanwhile the service is not scaled down, and may be scaled up too little`,
  remedy: () => "tsctl node ls",
  find: (cluster) => faultsOf(cluster, "missingLoad", () => ({})),
});

export const TRAFFIC_KINDS: readonly Kind[] = [canaryUndecided, loadMissing];
