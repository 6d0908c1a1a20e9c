// The gRPC services that a manager offers to other hosts. All of them are registered here, so that none is reachable
// without authentication and authorisation.

import type { Server } from "@grpc/grpc-js";
import type { Clock } from "#base/clock.ts";
import type { UserServices } from "#control-plane/api/access/user-services.ts";
import type { Dispatcher } from "#control-plane/nodes/dispatcher/dispatcher.ts";
import { encodeManagerMessage } from "#control-plane/nodes/dispatcher/encode-views.ts";
import { presentPeer, renewingPeer } from "#control-plane/nodes/identity/present-peer.ts";
import { createReadLimits } from "#control-plane/nodes/identity/read-limits.ts";
import type { Refusals } from "#control-plane/nodes/identity/refusals.ts";
import { controlByRole, controlForWorkers } from "#control-plane/nodes/identity/workers.ts";
import type { ReplicatedState } from "#control-plane/store/replicated-state.ts";
import { CaDefinition } from "#proto/gen/ca.ts";
import { ControlDefinition } from "#proto/gen/control.ts";
import { DispatcherDefinition, type ManagerMessage } from "#proto/gen/dispatcher.ts";
import { FloatingDefinition } from "#proto/gen/floating.ts";
import { NodeLocalDefinition } from "#proto/gen/node.ts";
import { QuorumDefinition } from "#proto/gen/quorum.ts";
import type { Servers } from "#proto/rpc/listener.ts";
import { addOpenMethod, addService, type FindServer, type Handlers, type ServiceOptions } from "#proto/rpc/server.ts";
import { managersOnly, nodesOnly } from "./control/guards.ts";
import { callInProcess } from "./control/in-process.ts";

const { session } = DispatcherDefinition.methods;
const responseType = {
  ...session.responseType,
  encode: (message: ManagerMessage) => ({ finish: () => encodeManagerMessage(message) }),
};
const SESSIONS = {
  ...DispatcherDefinition,
  methods: { ...DispatcherDefinition.methods, session: { ...session, responseType } },
};

export type ClusterServices = {
  readonly replicated: Pick<ReplicatedState, "state" | "barrier">;
  readonly clusterId: string;
  readonly clock: Clock;
  readonly ca: Handlers<CaDefinition>;
  readonly control: Handlers<ControlDefinition>;
  readonly quorum: Handlers<QuorumDefinition>;
  readonly users: UserServices;
  readonly floating?: Handlers<FloatingDefinition>;
  readonly dispatcher: Pick<Dispatcher, "handlers" | "ready">;
  /** Finds the leader, to which calls of the CA and Control services are forwarded. */
  readonly toLeader?: FindServer;
  readonly refusals: Pick<Refusals, "note">;
  readonly expired?: ServiceOptions["expired"];
};

const commonOptions = ({ expired, clock, refusals }: ClusterServices): ServiceOptions => ({
  ...(expired && { expired }),
  readLimit: createReadLimits(clock),
  onRefused: (peer, address, { issues: [issue], message }) =>
    refusals.note(peer?.nodeId, address, issue?.reason ?? message),
});

/** Anybody can connect to this server, and it accepts large messages. So it reads nothing from a caller without a token. */
const addForUsers = (server: Server, services: ClusterServices): void => {
  const { ca, control, users } = services;
  const common = { ...commonOptions(services), needsToken: true, isForUsers: true };
  addOpenMethod(server, CaDefinition, CaDefinition.methods.getTrustedCas, () => callInProcess(ca).getTrustedCas({}));
  addService(server, ControlDefinition, control, {
    ...common,
    forwardTo: users.toLeader,
    users: users.control,
  });
  addService(server, QuorumDefinition, undefined, { ...common, users: users.quorum });
  addService(server, NodeLocalDefinition, undefined, { ...common, users: users.node });
};

/** Registers all services on a server for nodes, with the checks for who may call them. */
const addForNodes = (server: Server, services: ClusterServices): void => {
  const { replicated, clusterId, clock, ca, control, quorum, dispatcher, toLeader, users } = services;
  const common: ServiceOptions = { ...commonOptions(services), identify: presentPeer(replicated.state, clusterId) };
  const forLeader: ServiceOptions = toLeader === undefined ? common : { ...common, forwardTo: toLeader };
  const guard = managersOnly(replicated.state);
  /**
   * Delays the method until this manager has applied all committed changes. Methods that return secrets need this: the
   * caller may have been removed or demoted a moment ago.
   */
  const barrierFor = (guarded: string) => (method: string) =>
    method === guarded ? replicated.barrier() : Promise.resolve();
  // No guard: joining nodes have no certificate yet, so the service itself checks their join token.
  addService(server, CaDefinition, ca, {
    ...forLeader,
    identify: renewingPeer(replicated.state, clusterId),
    refresh: barrierFor("issueCertificate"),
  });
  const forWorkers = controlForWorkers(control, replicated, clock);
  const byRole = controlByRole(control, forWorkers);
  addService(server, ControlDefinition, byRole, {
    ...forLeader,
    guard: managersOnly(replicated.state, Object.keys(forWorkers)),
    users: users.control,
    isForUsers: true,
  });
  addService(server, QuorumDefinition, quorum, {
    ...common,
    refresh: barrierFor("backup"),
    guard,
    users: users.quorum,
    isForUsers: true,
  });
  if (services.floating) addService(server, FloatingDefinition, services.floating, { ...common, guard: nodesOnly });
  addService(server, SESSIONS, dispatcher.handlers, {
    ...common,
    refresh: dispatcher.ready,
    guard: nodesOnly,
  });
};

export const addClusterServices = ({ users, ...ofNodes }: Servers, services: ClusterServices): void => {
  for (const server of Object.values(ofNodes)) addForNodes(server, services);
  addForUsers(users, services);
};
