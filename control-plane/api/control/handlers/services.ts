// The calls of the Control API for services.

import type { Clock } from "#base/clock.ts";
import { sameData } from "#base/same-data.ts";
import { lastReleaseOf } from "#control-plane/api/control/last-release.ts";
import { hasNewRoutes, hasPortOnAddress, refreshListeners } from "#control-plane/api/control/new-ports.ts";
import { refuseOlderClient } from "#control-plane/api/control/older-clients.ts";
import type { ImageResolver } from "#control-plane/api/control/resolve-images.ts";
import { followSpecVersions } from "#control-plane/api/control/spec-versions.ts";
import type { Broker } from "#control-plane/nodes/dispatcher/broker.ts";
import { allowMissingImages } from "#control-plane/operations/images/images.ts";
import * as ops from "#control-plane/operations/index.ts";
import { automaticRollbackWarnings, removalOpenings, watchOpenings } from "#control-plane/operations/openings/watch.ts";
import { watchResets } from "#control-plane/operations/policy/resets.ts";
import { rollbackWarnings } from "#control-plane/operations/services/rollback.ts";
import { rollbackRefusal } from "#control-plane/operations/services/rollback-refusal.ts";
import { promoteService } from "#control-plane/operations/services/traffic.ts";
import { followSingleRename } from "#control-plane/operations/stacks/renamed-services.ts";
import { repeatFailedOfStack } from "#control-plane/operations/stacks/repeated-deployment.ts";
import { refuseNewTwin } from "#control-plane/operations/stacks/second-writers.ts";
import { skippedWarnings } from "#control-plane/orchestrator/rollout/awaited-changes.ts";
import { skippedRunWarnings } from "#control-plane/orchestrator/rollout/migrations.ts";
import { liftedBy } from "#control-plane/orchestrator/rollout/openings.ts";
import { rolloutOf } from "#control-plane/orchestrator/rollout/progress.ts";
import { isSuspended } from "#control-plane/orchestrator/slot.ts";
import type { State, Tx, WriteContext } from "#control-plane/state/types.ts";
import type { CreateServiceRequest, ServiceView } from "#proto/gen/control.ts";
import { type ContainerSpec, type Service, type ServiceSpec, type Task, TaskState } from "#proto/gen/types.ts";
import { isUnanswered } from "#proto/model/node.ts";
import { objectName, STACK_LABEL, specName } from "#proto/model/object-names.ts";
import { isRecovering } from "#proto/model/task.ts";
import { withDigests } from "#proto/model/used-images.ts";
import type { RpcContext } from "#proto/rpc/server.ts";
import { limitsOf } from "./limits.ts";
import {
  checkOpenings,
  dockerRemovalPermission,
  dockerRollbackPermission,
  permissionByLabel,
  refuseLifted,
} from "./openings.ts";
import type { ControlHandlers, StateAccess } from "./state-access.ts";

const isRunning = (task: Task): boolean =>
  task.status?.state === TaskState.TASK_RUNNING && task.desiredState === TaskState.TASK_RUNNING;

const serviceView = (tx: State, service: Service, now: number): ServiceView => {
  const tasks = tx.tasksOfService(service.id);
  const rollout = rolloutOf({ tx, service }, tasks, now);
  const desired = service.pendingDelete ? 0 : service.spec?.maxConcurrent || rollout.desired;
  const isInDoubt = (task: Task): boolean =>
    isSuspended(tx, task) || isUnanswered(tx.get("node", task.nodeId), task.id);
  const running = tasks.filter((task) => isRunning(task) && !isRecovering(task) && !isInDoubt(task)).length;
  return {
    service,
    running,
    desired,
    rollout: { ...rollout, slots: [] },
    rollbackRefusal: rollbackRefusal(tx, service, rollout, now),
    lastRelease: lastReleaseOf(tx, service),
  };
};

/** Only Docker's API allows missing images. */
const isFromDocker = ({ allowMissingImage }: CreateServiceRequest): boolean => allowMissingImage === true;

const loginStack = (call: RpcContext, spec: ServiceSpec | undefined): string | undefined =>
  limitsOf(call) && (spec?.annotations?.labels[STACK_LABEL] ?? "");

export const serviceHandlers = (
  { state, read, write, current }: StateAccess,
  broker: Broker,
  clock: Clock,
  resolve: ImageResolver,
) => {
  const presentVersion = followSpecVersions(state, "service");
  /** The client waits for the spec that it has written, also if another change has followed. */
  const withVersion = (written: Service): Service => {
    const stored = current("service", written);
    return sameData(stored.spec, written.spec) ? stored : written;
  };

  /** Looks up the images of a service that is created or updated. */
  const findServiceImages = async (
    call: RpcContext,
    container: ContainerSpec | undefined,
    request: CreateServiceRequest,
  ) => {
    const answers = await resolve(call, [container], {
      isOff: request.noResolveImage,
      stack: request.spec?.annotations?.labels[STACK_LABEL],
      auths: request.registryAuth?.items,
    });
    return request.allowMissingImage && !request.mustResolve
      ? allowMissingImages(state, container, answers, request.mustResolve === false)
      : { answers, warnings: [] };
  };

  return {
    async createService(request, call) {
      const { spec, registryAuth } = request;
      const container = spec?.task?.container;
      const auths = registryAuth?.items;
      const unpinned = container && withDigests(container, () => "");
      const { answers, warnings } = await findServiceImages(call, unpinned, request);
      await refreshListeners(state, broker, clock, [spec]);
      const create = (tx: Tx, ctx: WriteContext) => {
        const stack = spec?.annotations?.labels[STACK_LABEL];
        const openings = watchOpenings(tx, { networks: [], services: [specName(spec)], stack });
        const withAuth = ops.withRegistryAuth(tx, ctx, spec, auths, loginStack(call, spec));
        const service = ops.createService(tx, ctx, { spec: withAuth, answers });
        const created = followSingleRename(tx, ctx, service, request.deployedWith?.ids ?? []);
        const found = openings(created);
        const permission = isFromDocker(request) ? permissionByLabel(undefined, created, found) : request;
        return { ...created, opened: checkOpenings(tx, call, "command", found, permission) };
      };
      const alone = hasPortOnAddress(spec) || hasNewRoutes(spec);
      const { opened = [], ...written } = await write(call, create, { alone });
      warnings.push(...opened, ...ops.serviceWarnings(state, written, answers));
      return { service: withVersion(written), warnings };
    },
    getService: ({ ref }) => read((tx) => ({ service: ops.resolveService(tx, ref) })),
    listServices: ({ filters }) =>
      read((tx) => ({ services: ops.selectServices(tx, filters).map((s) => serviceView(state, s, clock.now())) })),
    async updateService(request, call) {
      const viaDocker = isFromDocker(request) && !request.rollback;
      const container = request.rollback ? undefined : request.spec?.task?.container;
      const auths = request.registryAuth?.items;
      const { answers, warnings } = await findServiceImages(call, container, request);
      await refreshListeners(state, broker, clock, [request.spec]);
      const update = (tx: Tx, ctx: WriteContext) => {
        const spec = ops.withRegistryAuth(tx, ctx, request.spec, auths, loginStack(call, request.spec));
        const service = ops.resolveService(tx, request.id);
        if (!request.rollback) refuseOlderClient(tx, call);
        const openings = watchOpenings(tx, { networks: [], services: [objectName(service)] });
        const resets = watchResets(tx, [objectName(service)]);
        const ofRollback = request.rollback ? rollbackWarnings(tx, service) : [];
        const updated = ops.updateService(tx, ctx, {
          ...request,
          version: presentVersion(service.id, request.version),
          spec,
          answers,
        });
        refuseNewTwin(tx, service, updated);
        const found = openings();
        const ofDocker = request.rollback
          ? dockerRollbackPermission(service)
          : permissionByLabel(service, updated, found);
        const change = request.rollback ? "rollback" : "update";
        const opened = checkOpenings(tx, call, change, found, isFromDocker(request) ? ofDocker : request);
        const skipped = request.rollback ? skippedRunWarnings(updated) : skippedWarnings(service, updated);
        const repeated = viaDocker ? repeatFailedOfStack(tx, service, updated) : [];
        // Part of the result, so that a repeated request gets them too.
        return {
          ...updated,
          opened: [
            ...ofRollback,
            ...skipped,
            ...opened,
            ...automaticRollbackWarnings(tx, [updated]),
            ...resets(),
            ...repeated,
          ],
        };
      };
      const stored = state.get("service", request.id)?.spec;
      const alone = request.rollback || hasPortOnAddress(request.spec) || hasNewRoutes(request.spec, stored);
      const { opened = [], ...written } = await write(call, update, { alone });
      warnings.push(...opened, ...ops.serviceWarnings(state, written, answers));
      return { service: withVersion(written), warnings };
    },
    promoteService: async (request, call) => ({
      service: withVersion(await write(call, (tx, ctx) => promoteService(tx, ctx, request))),
    }),
    removeService: (request, call) =>
      write(call, (tx, ctx) => {
        const services = [request.ref, ...(request.together?.refs ?? [])].map((ref) => ops.resolveService(tx, ref));
        const found = removalOpenings(tx, services);
        const [id, ...otherIds] = services.map((service) => ops.removeService(tx, ctx, { ref: service.id }).id);
        const permission = request.isFromDocker ? dockerRemovalPermission(services, found) : request;
        refuseLifted(tx, call, "removal", liftedBy(found), permission);
        return { id: id!, otherIds };
      }),
  } satisfies ControlHandlers;
};
