// Decides whether a new node view concerns the host networking. Most views don't: they only bring the status of a task,
// or say that an endpoint accepts connections. Pure.
import { isDeepStrictEqual } from "node:util";
import type { View } from "#node-agent/cluster/session/view.ts";
import type { Endpoint } from "#proto/gen/dispatcher.ts";
import type { Task } from "#proto/gen/types.ts";

/** Compares the fields that affect the host networking. A task is also a new object if only its status has changed. */
const hasSameNetworking = (a: Task | undefined, b: Task | undefined): boolean =>
  a === b ||
  (a?.desiredState === b?.desiredState &&
    a?.spec?.ingressBits === b?.spec?.ingressBits &&
    a?.spec?.egressBits === b?.spec?.egressBits &&
    isDeepStrictEqual(a?.attachments, b?.attachments) &&
    isDeepStrictEqual(a?.formerEncryptedSubnets, b?.formerEncryptedSubnets) &&
    isDeepStrictEqual(a?.ports, b?.ports));

/** These fields make an endpoint a backend, so they reach the kernel as a part of its service. */
const NO_BACKEND = { serviceId: "", slot: 0, taskName: "" } as const satisfies Partial<Endpoint>;

const isSameEndpoint = (a: Endpoint, b: Endpoint | undefined): boolean =>
  a === b || (b !== undefined && isDeepStrictEqual({ ...a, ...NO_BACKEND }, { ...b, ...NO_BACKEND }));

const hasSameEndpoints = ({ endpoints: a }: View, { endpoints: b }: View): boolean => {
  if (a === b) return true;
  if (a.size !== b.size) return false;
  for (const [key, endpoint] of a) if (!isSameEndpoint(endpoint, b.get(key))) return false;
  return true;
};

/** The other parts of the node view that affect the host networking. */
const PARTS = [
  "networks",
  "published",
  "encryption",
  "peers",
  "guarded",
  "owners",
  "workloads",
  "portOwners",
  "nodes",
  "senders",
  "floating",
] as const;

/** Whether a node needs networking even if it has no tasks. */
export const concernsAllNodes = ({ published, routes, tunnels }: View): boolean =>
  published.size + routes.size + tunnels.size > 0;

/** Whether two views need the same networking on a host with these tasks, if they have the same services. */
export const isSameBesidesServices = (a: View, b: View, taskIds: Iterable<string>): boolean =>
  PARTS.every((part) => a[part] === b[part]) &&
  a.routes.size > 0 === b.routes.size > 0 &&
  hasSameEndpoints(a, b) &&
  [...taskIds].every((id) => hasSameNetworking(a.tasks.get(id), b.tasks.get(id)));
