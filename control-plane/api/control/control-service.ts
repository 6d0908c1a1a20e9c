// The Control API, which the leader answers. Reads wait for a read barrier and are linearizable; writes go through the
// replicated log.

import type { Clock } from "#base/clock.ts";
import type { Random } from "#base/random.ts";
import { streamAttach } from "#control-plane/api/control/attach.ts";
import { streamDisk } from "#control-plane/api/control/disk.ts";
import { streamDoctor } from "#control-plane/api/control/doctor.ts";
import { streamEvents } from "#control-plane/api/control/events.ts";
import { streamExec } from "#control-plane/api/control/exec.ts";
import { streamFiles } from "#control-plane/api/control/files.ts";
import { findImage } from "#control-plane/api/control/find-image.ts";
import { streamFlows } from "#control-plane/api/control/flows.ts";
import { followService } from "#control-plane/api/control/follow-service.ts";
import { streamLogs } from "#control-plane/api/control/logs.ts";
import { getRouteStats, streamRequestLogs } from "#control-plane/api/control/requests.ts";
import type { ImageResolver } from "#control-plane/api/control/resolve-images.ts";
import { resolveImages } from "#control-plane/api/control/resolve-images.ts";
import { removeStackData } from "#control-plane/api/control/stack-data.ts";
import { streamStats } from "#control-plane/api/control/stats.ts";
import { traceHandler } from "#control-plane/api/control/trace.ts";
import { createVolume, listVolumes, removeVolume, volumesForMove } from "#control-plane/api/control/volumes.ts";
import { watchState } from "#control-plane/api/control/watch.ts";
import type { Dispatcher } from "#control-plane/nodes/dispatcher/dispatcher.ts";
import { streamProbes } from "#control-plane/nodes/dispatcher/probe.ts";
import { nodeForVolume } from "#control-plane/operations/container/volume-node.ts";
import type { ReplicatedLog } from "#control-plane/store/log/log.ts";
import { REPEAT_WINDOW_MS } from "#control-plane/store/receipts.ts";
import type { ReplicatedState } from "#control-plane/store/replicated-state.ts";
import { moveVolume } from "#control-plane/volumes/move/begin.ts";
import type { ControlDefinition } from "#proto/gen/control.ts";
import { usedImages } from "#proto/model/used-images.ts";
import type { Handlers, RpcContext } from "#proto/rpc/server.ts";
import { acceptVolumeLoss } from "./accept-loss.ts";
import { alertHandlers } from "./handlers/alerts.ts";
import { backupHandlers } from "./handlers/backups.ts";
import { clusterHandlers, credentialHandlers } from "./handlers/cluster.ts";
import { containerHandlers } from "./handlers/containers.ts";
import { faultHandlers } from "./handlers/faults.ts";
import { limitsOf } from "./handlers/limits.ts";
import { networkHandlers } from "./handlers/networks.ts";
import { nodeHandlers } from "./handlers/nodes.ts";
import { routeHandlers } from "./handlers/routes.ts";
import { serviceHandlers } from "./handlers/services.ts";
import { sharedFileHandlers } from "./handlers/shared-files.ts";
import { stackHandlers } from "./handlers/stacks.ts";
import { createStateAccess } from "./handlers/state-access.ts";
import { userHandlers } from "./handlers/users.ts";
import { collectPostponedTags } from "./postponed-tags.ts";
import { streamCapture } from "./tools/capture.ts";
import { debugContainer } from "./tools/debug.ts";
import { streamTunnel } from "./tools/tunnel.ts";

export type ControlOptions = {
  readonly clock: Clock;
  readonly random: Random;
  readonly replicated: ReplicatedState;
  readonly log: ReplicatedLog;
  readonly dispatcher: Pick<Dispatcher, "broker" | "caughtUp" | "prefetch" | "faultRemainingMs">;
};

/** The handlers of the Control API. They must only be called on the leader. */
export const createControlService = (options: ControlOptions): Handlers<ControlDefinition> => {
  const { replicated, log, dispatcher, clock, random } = options;
  const { state } = replicated;
  const { broker } = dispatcher;
  const access = createStateAccess(replicated, log);
  const resolve: ImageResolver = (call, containers, how) => {
    const nodeId = log.status().members.find((member) => member.leader)?.nodeId ?? "";
    const ofCall = { limits: limitsOf(call)?.images };
    return resolveImages(state, broker, containers, { nodeId, ...ofCall, ...how });
  };
  const collectTags = (call: RpcContext) => collectPostponedTags({ state, broker, log, clock }, call);
  const resolveLatest: ImageResolver = async (call, containers, how) => {
    const used = containers.flatMap((container) => (container ? usedImages(container) : []));
    const silentManagers = used.some(({ imageDigest }) => imageDigest === "") ? await collectTags(call) : [];
    return Object.assign(await resolve(call, containers, how), { silentManagers });
  };
  const containerCalls = containerHandlers(access, dispatcher, resolve);

  return {
    ...clusterHandlers(access, log, random, clock.now),
    ...credentialHandlers(access, replicated, log, random),
    ...nodeHandlers(access, log),
    ...networkHandlers(access),
    ...faultHandlers(access, dispatcher, clock),
    ...containerCalls,
    ...serviceHandlers(access, broker, clock, resolveLatest),
    ...routeHandlers(access, dispatcher, clock),
    ...stackHandlers(access, broker, clock, resolveLatest),
    ...sharedFileHandlers(access),
    ...backupHandlers(access),
    ...alertHandlers(access, clock),
    ...userHandlers(access, replicated),
    async findImage(request, context) {
      // Docker's clients pin their services to this answer.
      if (!request.copy && !request.onlyNewer) await collectTags(context);
      return access.read((tx) => findImage(tx, dispatcher.prefetch, request, context));
    },
    removeStackData: (request, call) => removeStackData({ access, broker, clock }, request, call),
    getRepeatWindow: async () => access.read(() => ({ windowMs: REPEAT_WINDOW_MS })),
    listVolumes: (request) => listVolumes(state, broker, request),
    acceptVolumeLoss: (request, call) => acceptVolumeLoss(access, broker, request, call),
    async createVolume({ nodeChoice, ...request }, { peer }) {
      const node = await access.read((tx) => nodeForVolume(tx, { ...request, nodeChoice }, peer?.role === "worker"));
      return createVolume(state, broker, { ...request, node });
    },
    removeVolume: (request) => removeVolume(state, broker, request),
    async moveVolume(request, call) {
      const volumes = await volumesForMove(state, broker, request.name);
      return { move: await access.writeAlone(call, (tx, ctx) => moveVolume(tx, ctx, request, volumes)) };
    },
    listVolumeMoves: async () => access.read((tx) => ({ moves: [...tx.all("move")] })),

    async *followService(request, context) {
      await log.readBarrier();
      yield* followService(state, request, context, clock.now);
    },
    watch: (request, context) => watchState(state, request, context),
    async *events(request, context) {
      await log.readBarrier();
      yield* streamEvents(replicated.events, request, context);
    },
    logs: (request, context) => streamLogs(state, broker, clock, request, context),
    exec: (inputs, context) => streamExec(state, broker, inputs, context, access.record),
    files: (inputs, context) => streamFiles(state, broker, inputs, context),
    attach: (inputs, context) => streamAttach(state, broker, inputs, context),
    doctor: (request, context) => streamDoctor(state, broker, request, context),
    probe: (request, context) => streamProbes(state, broker, clock, request, context),
    trace: traceHandler(state, broker, clock),
    disk: (request, context) => streamDisk(state, broker, request, context),
    stats: (request, context) => streamStats(state, broker, request, context),
    requestLogs: (request, { signal }) => streamRequestLogs({ state, broker }, request, signal),
    getRouteStats: (request, { signal }) => getRouteStats({ state, broker }, request, signal),
    flows: (request, context) => streamFlows(state, broker, clock, request, context),

    // These look into running tasks. Viewers and workers have none of them.
    capture: (inputs, context) => streamCapture({ access, broker, log, clock }, inputs, context),
    tunnel: (inputs, context) => streamTunnel(access, broker, inputs, context),
    debug: async (request, call) => containerCalls.runContainer(await debugContainer(state, broker, request), call),
  };
};
