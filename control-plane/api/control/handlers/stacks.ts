// The calls of the Control API for stacks.

import type { Clock } from "#base/clock.ts";
import { forEachInSteps, type Steps } from "#base/steps.ts";
import { placeNewVolumes, requireFirstFiles } from "#control-plane/api/control/first-files.ts";
import { refreshListeners } from "#control-plane/api/control/new-ports.ts";
import { refuseOlderClient } from "#control-plane/api/control/older-clients.ts";
import type { ImageResolver } from "#control-plane/api/control/resolve-images.ts";
import { withKnownImage } from "#control-plane/api/control/resolve-images.ts";
import { checkPlan, planOf } from "#control-plane/api/control/stack-plan.ts";
import type { Broker } from "#control-plane/nodes/dispatcher/broker.ts";
import { backupWarnings } from "#control-plane/operations/cluster/backup-settings.ts";
import { checkRestoredImages } from "#control-plane/operations/images/given-digest.ts";
import { imageWarnings, type RegistryAnswers } from "#control-plane/operations/images/images.ts";
import * as ops from "#control-plane/operations/index.ts";
import { automaticRollbackWarnings, removalOpenings, watchOpenings } from "#control-plane/operations/openings/watch.ts";
import { enforcementWarnings } from "#control-plane/operations/policy/enforceable.ts";
import { watchResets } from "#control-plane/operations/policy/resets.ts";
import { policyWarnings } from "#control-plane/operations/policy/warnings.ts";
import { historyOf } from "#control-plane/operations/releases/history.ts";
import { advisingPrune } from "#control-plane/operations/releases/prune-advice.ts";
import { recordRelease } from "#control-plane/operations/releases/record.ts";
import { deploymentOfRelease, type Restored } from "#control-plane/operations/releases/restore.ts";
import { routeWarnings } from "#control-plane/operations/routes/checks.ts";
import { secretWarnings } from "#control-plane/operations/secrets/secret-warnings.ts";
import { avoidWarnings } from "#control-plane/operations/services/avoid-warnings.ts";
import { openPortWarnings } from "#control-plane/operations/services/host-binding.ts";
import { updateWarnings } from "#control-plane/operations/services/replacement-warnings.ts";
import { silenceWarnings } from "#control-plane/operations/services/silence-warnings.ts";
import { canaryWarnings } from "#control-plane/operations/services/traffic.ts";
import { followRenames } from "#control-plane/operations/stacks/renamed-services.ts";
import { shippingWarnings } from "#control-plane/operations/stacks/shipping-warnings.ts";
import { recordDeployment } from "#control-plane/operations/tags/record.ts";
import { declareVolumes } from "#control-plane/operations/volumes/stack-volumes.ts";
import { volumeWarnings } from "#control-plane/operations/volumes/volume-warnings.ts";
import { liftedBy, openingTexts, partialOf } from "#control-plane/orchestrator/rollout/openings.ts";
import { createRoom } from "#control-plane/scheduler/replacement.ts";
import type { Tx, WriteContext } from "#control-plane/state/types.ts";
import { MAX_PROPOSAL_BYTES } from "#control-plane/store/log/limits.ts";
import {
  type DeployStackRequest,
  type DeployStackResponse,
  type RemoveStackResponse,
  ResolveImage,
  type StackAction,
} from "#proto/gen/control.ts";
import { PullPolicy, type Release, type Service, type ServiceSpec } from "#proto/gen/types.ts";
import { familiarName } from "#proto/model/image.ts";
import { specName } from "#proto/model/object-names.ts";
import { checkReleaseMessage } from "#proto/model/release.ts";
import { undoneWarnings } from "#proto/model/undone-migration.ts";
import { ROOT } from "#proto/model/user.ts";
import type { RpcContext } from "#proto/rpc/server.ts";
import { withValue } from "#specs/settings/spec-path.ts";
import { limitsOf } from "./limits.ts";
import { newSubnetWarnings } from "./networks.ts";
import { refuseLifted, warningsFor } from "./openings.ts";
import type { ControlHandlers, StateAccess } from "./state-access.ts";

/** What a command needs besides the deployment and its release. */
const SPARE_BYTES = 64 << 10;

type Prepared = {
  readonly services: readonly ServiceSpec[];
  readonly answers?: RegistryAnswers;
  readonly restored?: Restored;
  readonly isPlan: boolean;
};

const withoutContent = (release: Release): Release => ({ ...release, services: [], networks: [], configs: {} });

/** The scheduler finds no node for an image that has yet to be built. */
const withAvailableImages = (service: Service): Service => {
  const container = {
    ...service.spec!.task!.container!,
    image: "",
    imageDigest: "",
    pullPolicy: PullPolicy.PULL_MISSING,
  };
  return { ...service, spec: withValue(service.spec!, "task.container", container) };
};

export const stackHandlers = (
  { state, read, writeInSteps }: StateAccess,
  broker: Broker,
  clock: Clock,
  resolve: ImageResolver,
) => {
  const deploy = function* (
    tx: Tx,
    ctx: WriteContext,
    call: RpcContext,
    request: DeployStackRequest,
    { services, answers, restored, isPlan }: Prepared,
  ): Steps<DeployStackResponse> {
    const { name: stack, message = "" } = request;
    checkReleaseMessage(message);
    const findOpenings = watchOpenings(tx, {
      networks: request.networks.map(specName),
      services: services.map(specName),
      stack,
      isWhole: true,
    });
    const resets = watchResets(tx, services.map(specName));
    const plan = planOf(request, yield* ops.deployStack(tx, ctx, { ...request, services, answers, restored }));
    checkPlan(request, plan);
    const written = services.map((spec) => tx.serviceByName(specName(spec))!);
    const specs = written.map(({ spec }) => spec!);
    const openings = findOpenings();
    const change = restored ? "rollback" : "deployment";
    const warnings = [
      ...warningsFor(call, change, openings),
      ...automaticRollbackWarnings(tx, written),
      ...resets(),
      ...newSubnetWarnings(tx),
    ];
    followRenames(state, tx, stack, written, restored !== undefined);
    const room = createRoom(tx);
    yield* forEachInSteps(specs, (spec, i) => {
      warnings.push(
        ...imageWarnings(tx, spec.task!.container!, answers),
        ...openPortWarnings(tx, spec),
        ...enforcementWarnings(tx, spec.task).map((warning) => `${specName(spec)}: ${warning}`),
        ...shippingWarnings(state.serviceByName(specName(spec))?.spec, spec),
        ...volumeWarnings(tx, spec),
        ...avoidWarnings(tx, spec),
        ...backupWarnings(tx, spec),
        ...undoneWarnings(written[i]!),
        ...canaryWarnings(tx, written[i]!),
        ...updateWarnings(tx, written[i]!, room),
      );
    });
    yield* forEachInSteps(request.files, (file) => void warnings.push(...secretWarnings(tx, file)));
    const distinct = new Set([...warnings, ...silenceWarnings(tx, specs)]);
    const all = [
      ...(restored?.warnings ?? []),
      ...distinct,
      ...routeWarnings(tx, services),
      ...policyWarnings(tx, written),
    ];
    const response = {
      ...plan,
      warnings: all,
      removedRestrictions: liftedBy(openings),
      ...(restored && { restoredRelease: restored.number }),
    };
    const { firstFiles } = request;
    if (isPlan) {
      const placed = request.builds ? written.map(withAvailableImages) : written;
      return firstFiles ? { ...response, newVolumes: placeNewVolumes(tx, ctx, placed, firstFiles) } : response;
    }
    if (firstFiles) requireFirstFiles(tx, written, firstFiles);
    if (restored === undefined) recordDeployment(tx, stack, request.services, specs);
    declareVolumes(tx, stack, specs, restored !== undefined);
    const recorded = yield* recordRelease(tx, ctx, {
      stack,
      message,
      user: call.account ?? (call.user || ROOT),
      rollbackTo: restored?.number ?? 0,
      actions: plan.actions,
      openings: openingTexts(change, partialOf(openings)),
      before: state,
      mostBytes: MAX_PROPOSAL_BYTES - SPARE_BYTES,
    });
    return { ...response, warnings: [...all, ...recorded.warnings], releaseId: recorded.release?.id };
  };

  /** Looks up the images of a stack. Returns a function that writes the deployment, for `deployStack` and plans. */
  const prepareStack = async (request: DeployStackRequest, call: RpcContext, isPlan: boolean) => {
    const { resolveImage, registryAuth } = request;
    const auths = registryAuth?.items;
    const keepsDigests = resolveImage === ResolveImage.RESOLVE_CHANGED;
    const known = request.services.map((spec) => withKnownImage(state, spec, keepsDigests));
    const containers = known.map(({ task }) => task?.container);
    const builds = isPlan ? (request.builds?.items ?? []) : [];
    const answers = await resolve(call, containers, {
      unbuilt: new Set(builds.flatMap(({ names }) => names.map(familiarName))),
      isOff: resolveImage === ResolveImage.RESOLVE_NEVER,
      auths,
      stack: request.name,
    });
    await refreshListeners(state, broker, clock, known);
    return function* (tx: Tx, ctx: WriteContext): Steps<DeployStackResponse> {
      const services = known.map((spec) => ops.withRegistryAuth(tx, ctx, spec, auths, limitsOf(call) && request.name));
      refuseOlderClient(tx, call);
      const response = yield* deploy(tx, ctx, call, request, { services, answers, isPlan });
      if (!isPlan) refuseLifted(tx, call, "deployment", response.removedRestrictions, request);
      return response;
    };
  };

  return {
    deployStack: async (request, call) => writeInSteps(call, await prepareStack(request, call, false)),
    planStack: async (request, call) => writeInSteps(call, await prepareStack(request, call, true), { isPlan: true }),
    listReleases: ({ name }) => read((tx) => ({ releases: historyOf(tx, name, clock.now()).map(withoutContent) })),
    restoreRelease(request, call) {
      const { name, message, plan: isPlan } = request;
      const restore = (tx: Tx, ctx: WriteContext, prune: boolean): Steps<DeployStackResponse> => {
        const { restored, ...content } = deploymentOfRelease(tx, { ...request, prune }, ctx.now);
        checkRestoredImages(tx, name, content.services, limitsOf(call)?.images);
        const deployment = { ...content, name, prune, message, planId: "" };
        return deploy(tx, ctx, call, deployment, { services: content.services, restored, isPlan });
      };
      const attempt = function* (tx: Tx, ctx: WriteContext): Steps<DeployStackResponse> {
        const response = yield* advisingPrune(
          restore(tx, ctx, request.prune),
          request.prune ? undefined : () => restore(state.begin(), ctx, true),
        );
        if (!isPlan) refuseLifted(tx, call, "rollback", response.removedRestrictions, request);
        return response;
      };
      return writeInSteps(call, attempt, { isPlan });
    },
    rollBackStack: (request, call) => writeInSteps(call, (tx, ctx) => ops.rollBackStack(tx, ctx, request)),
    removeStack(request, call) {
      const names = [...new Set([request.name, ...(request.together?.refs ?? [])])];
      const remove = function* (tx: Tx, ctx: WriteContext): Steps<RemoveStackResponse> {
        const services = names.flatMap((name) => tx.servicesOfStack(name));
        const found = removalOpenings(tx, services);
        let actions: StackAction[] = [];
        for (const name of names) actions = actions.concat(yield* ops.removeStack(tx, ctx, { name }));
        refuseLifted(tx, call, "removal", liftedBy(found), request);
        return { actions };
      };
      // All removed objects together may be larger than any request that has created them.
      return writeInSteps(call, remove, { isDivisible: true });
    },
  } satisfies ControlHandlers;
};
