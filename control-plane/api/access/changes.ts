// Limits the changes of deployers. admit.ts has the last word on what they write. These checks come before: they name the fields
// of the request, and keep the errors of operations from describing objects of others.

import { resolveNetwork, resolveService, resolveTask } from "#control-plane/operations/references.ts";
import { resolveFile } from "#control-plane/operations/secrets/files.ts";
import { kindOfFile } from "#control-plane/state/keys.ts";
import type { FileKind, ReadTx } from "#control-plane/state/types.ts";
import type { ControlDefinition, DeployStackRequest } from "#proto/gen/control.ts";
import { ServiceSpec, type SharedFile } from "#proto/gen/types.ts";
import { objectName, stackOf } from "#proto/model/object-names.ts";
import { fileIssues, networkIssues, refuseIssues, serviceIssues, within } from "./admit.ts";
import { buildIssues } from "./builds.ts";
import { ownService } from "./reads.ts";
import { needsStack, refusal } from "./refusal.ts";
import { type Asking, idToRemove, type Limits, requireStack, requireVolume, resolveOwn } from "./rules.ts";
import { settingIssues } from "./settings.ts";

const checkStack = (request: DeployStackRequest, asking: Asking): DeployStackRequest => {
  const { name, networks, files, services, builds } = request;
  const { scope } = asking;
  requireStack(asking, name);
  refuseIssues("The stack", [
    ...networks.flatMap((spec, i) => within(`networks[${i}].`, networkIssues(scope, spec, name))),
    ...files.flatMap((spec, i) => within(`files[${i}].`, fileIssues(scope, spec, name))),
    ...services.flatMap((spec, i) => within(`services[${i}].`, serviceIssues(scope, spec, name))),
    ...(builds?.items ?? []).flatMap((build) => within("build.", buildIssues(asking, build))),
  ]);
  return request;
};

const findFile = (kind: FileKind, ref: string) => (state: ReadTx) => resolveFile(state, kind, ref);

/** A grant allows to use a file, but not to change it. */
const ownFile = (asking: Asking, kind: FileKind, ref: string): SharedFile => {
  const file = resolveOwn(asking, kind, ref, findFile(kind, ref));
  if (asking.scope.hasStack(stackOf(file))) return file;
  throw refusal(kind, needsStack(asking.scope, `${kind} ${objectName(file)}`, stackOf(file)));
};

const inOwnStack = async <Request extends { readonly name: string }, Response>(
  request: Request,
  next: (request: Request) => Response | Promise<Response>,
  asking: Asking,
): Promise<Response> => {
  requireStack(asking, request.name);
  return next(request);
};

export const STACKS = {
  deployStack: async (request, next, asking) => next(checkStack(request, asking)),
  listReleases: inOwnStack,
  restoreRelease: inOwnStack,
  async rollBackStack(request, next, asking) {
    const { state } = asking;
    const named = [
      ...Object.keys(request.services).map((id) => state.get("service", id)),
      ...request.networks.map((id) => state.get("network", id)),
    ];
    for (const object of named) if (object !== undefined) requireStack(asking, stackOf(object));
    return next(request);
  },
  removeStackData: inOwnStack,
  async removeStack(request, next, asking) {
    for (const name of request.together?.refs ?? []) requireStack(asking, name);
    return inOwnStack(request, next, asking);
  },
} satisfies Limits<ControlDefinition>;

export const SERVICES = {
  async createService(request, next, { scope }) {
    if (request.spec) refuseIssues("The service", serviceIssues(scope, request.spec));
    return next(request);
  },
  async updateService(request, next, asking) {
    const { id } = ownService(asking, request.id);
    if (request.spec && !request.rollback) refuseIssues("The service", serviceIssues(asking.scope, request.spec));
    return next({ ...request, id });
  },
  promoteService: async (request, next, asking) => next({ ...request, id: ownService(asking, request.id).id }),
  async removeService(request, next, asking) {
    const idOf = (ref: string): string => idToRemove(asking, "service", ref, (state) => resolveService(state, ref));
    return next({ ...request, ref: idOf(request.ref), together: { refs: (request.together?.refs ?? []).map(idOf) } });
  },
  runInService: async (request, next, asking) => next({ ...request, service: ownService(asking, request.service).id }),
  async removeContainer(request, next, asking) {
    const { ref } = request;
    return next({ ...request, ref: idToRemove(asking, "container", ref, (state) => resolveTask(state, ref)) });
  },
} satisfies Limits<ControlDefinition>;

export const NETWORKS = {
  async createNetwork(request, next, { scope }) {
    if (request.spec) refuseIssues("The network", networkIssues(scope, request.spec));
    return next(request);
  },
  async updateNetwork(request, next, asking) {
    const network = resolveOwn(asking, "network", request.id, (state) => resolveNetwork(state, request.id));
    requireStack(asking, stackOf(network));
    return next({ ...request, id: network.id });
  },
  async removeNetwork(request, next, asking) {
    const ref = idToRemove(asking, "network", request.ref, (state) => resolveNetwork(state, request.ref));
    // Otherwise the error would name the services that use it.
    if (ref !== "") requireStack(asking, stackOf(asking.state.get("network", ref)!));
    return next({ ...request, ref });
  },
} satisfies Limits<ControlDefinition>;

export const FILES = {
  async createFile(request, next, { scope }) {
    if (request.spec) refuseIssues(`The ${kindOfFile(request.spec)}`, fileIssues(scope, request.spec));
    return next(request);
  },
  updateFile: async (request, next, asking) =>
    next({ ...request, ref: asking.isRepeated ? "" : ownFile(asking, kindOfFile(request.spec), request.ref).id }),
  async removeFile(request, next, asking) {
    const kind = request.secret ? "secret" : "config";
    return next({ ...request, ref: asking.isRepeated ? "" : ownFile(asking, kind, request.ref).id });
  },
  // By its name, which stays the same if another rotation comes first.
  rotateFile: async (request, next, asking) =>
    next({ ...request, ref: objectName(ownFile(asking, request.secret ? "secret" : "config", request.ref)) }),
} satisfies Limits<ControlDefinition>;

export const VOLUME_CHANGES = {
  async createVolume(request, next, asking) {
    const { name, driverOpts, labels } = request;
    requireVolume(asking, name);
    const spec = ServiceSpec.fromPartial({ task: { container: { mounts: [{ driverOpts, labels }] } } });
    const issues = settingIssues("ServiceSpec", spec, { scope: asking.scope, name, stack: "" });
    refuseIssues(
      "The volume",
      issues.map((issue) => ({ ...issue, field: issue.field.replace(/^.*?\]\./, "") })),
    );
    return next(request);
  },
  async acceptVolumeLoss(request, next, asking) {
    requireVolume(asking, request.name);
    return next(request);
  },
  async removeVolume(request, next, asking) {
    requireVolume(asking, request.name);
    return next(request);
  },
  async startBackups({ volumes }, next, asking) {
    if (volumes.length === 0)
      throw refusal("volumes", {
        reason: `user ${asking.scope.name} may not save all volumes and the state of the cluster`,
        remedy: "Name the volumes",
      });
    for (const name of volumes) requireVolume(asking, name);
    return next({ volumes });
  },
  async *verifyBackups(request, next, asking) {
    for (const name of request.volumes) requireVolume(asking, name);
    yield* next(request);
  },
  async cancelBackups(request, next, asking) {
    requireVolume(asking, request.volume);
    return next(request);
  },
  async restoreVolume(request, next, asking) {
    requireVolume(asking, request.name);
    return next(request);
  },
} satisfies Limits<ControlDefinition>;
