// Creates, starts, stops and removes the containers of this node.

import { TswarmError } from "#base/errors.ts";
import { parseSignal } from "#base/signal.ts";
import { killRestarting, pendingReason, untilEndIsKnown, untilStopped } from "#client/container-runs.ts";
import { resolveOtherContainers } from "#client/other-containers.ts";
import { pruneContainer, removeAnonymousVolumes, removeVolumes } from "#client/remove-unused.ts";
import { untilTask } from "#client/watch.ts";
import { ensureCluster } from "#engine-api/http/own-cluster.ts";
import { flagOf, integerOf } from "#engine-api/http/query.ts";
import { type Answer, type Api, type Call, managersOf, type Route } from "#engine-api/http/route.ts";
import { updateCopy } from "#engine-api/routes/cluster-images.ts";
import {
  findContainer,
  notRunning,
  readImage,
  readSurroundings,
  removeTask,
  untilGone,
  untilKnown,
} from "#engine-api/routes/container/find-container.ts";
import { removeLink } from "#engine-api/routes/container/links.ts";
import { removeServiceContainer, stopServiceContainer } from "#engine-api/routes/container/service-containers.ts";
import { startRun } from "#engine-api/routes/container/start.ts";
import { createNamedVolumes, lacksVolume, nameVolumes } from "#engine-api/routes/container/volumes.ts";
import { commandOf } from "#engine-api/translate/container/command.ts";
import { createRequest, restartPolicy, withMovedFields } from "#engine-api/translate/container/create.ts";
import { limitsUpdate } from "#engine-api/translate/container/docker-settings.ts";
import { filteredLabels } from "#engine-api/translate/container/filters.ts";
import { checkConflicts } from "#engine-api/translate/container/host-config-checks.ts";
import { createWarnings, updateWarnings } from "#engine-api/translate/container/ignored-settings.ts";
import { cleanTarget } from "#engine-api/translate/container/mounts.ts";
import { checkResources } from "#engine-api/translate/container/resource-checks.ts";
import { updatedLimits } from "#engine-api/translate/container/settings.ts";
import { checkUpdatable } from "#engine-api/translate/container/unsupported-settings.ts";
import { inDockerWords, prefixedWith } from "#engine-api/translate/docker-words.ts";
import { containerEvent, pruneEvent } from "#engine-api/translate/events.ts";
import { type Fields, fieldsOf } from "#engine-api/translate/fields.ts";
import { pruneFilters } from "#engine-api/translate/filters.ts";
import { graceMsOf } from "#engine-api/translate/times.ts";
import { NodeChoice } from "#proto/gen/control.ts";
import { type Mount, RestartCondition, type Task, type TaskSpec, TaskState } from "#proto/gen/types.ts";
import { checkNotPaused, containerState, hasProcess, isAutoRemoved, isUp } from "#proto/model/container.ts";
import { containerId } from "#proto/model/container-id.ts";
import { namedVolumes } from "#proto/model/container-volumes.ts";
import { namespaceOwners } from "#proto/model/shared-namespaces.ts";
import { hasEnded, isStandalone, observed } from "#proto/model/task.ts";
import { checkPropagation, withDefaultPropagation } from "#specs/container/bind-mounts.ts";
import { isPruned } from "#specs/filters.ts";
import { imageLabelWarning } from "#specs/policy/labels.ts";

const NAME = /^[a-zA-Z0-9][a-zA-Z0-9_.-]+$/;

const invalidName = (name: string): TswarmError =>
  new TswarmError("invalid", `Invalid container name (${name}), only [a-zA-Z0-9][a-zA-Z0-9_.-] are allowed`);

/** Throws the error of Docker, which says who has the name. Clients look for its words. */
const nameConflict = async (api: Api, name: string, refusal: unknown): Promise<never> => {
  // The other name may differ in case. Clients would take `not_found` for a missing image.
  const { task } = await findContainer(api, name).catch(() => Promise.reject(refusal));
  throw new TswarmError(
    "name_conflict",
    `Conflict. The container name "/${name}" is already in use by container "${containerId(task.id)}". ` +
      "You have to remove (or rename) that container to be able to reuse that name.",
  );
};

const hasCode = (error: unknown, code: TswarmError["code"]): boolean =>
  error instanceof TswarmError && error.code === code;

/** Clients answer the status 404 with a pull of the image, so other missing objects have another one. */
const isNotTheImage = (error: unknown): never => {
  if (!hasCode(error, "not_found")) throw error;
  throw new TswarmError("invalid", inDockerWords(error as TswarmError).message, { cause: error });
};

/** The managers don't know all names that Docker's clients have for containers, such as "/db" and "web.1.ID". */
const resolveOthers = (api: Api, spec: TaskSpec, hostConfig: Fields): Promise<void> => {
  if (namespaceOwners(spec).some(({ ref }) => ref === ""))
    throw new TswarmError("invalid", "invalid container format container:<name|id>");
  const setting = (field: string) => ({ field, values: hostConfig.texts(field) });
  const find = async (field: string, ref: string): Promise<Task> => {
    const found = findContainer(api, ref);
    return (await (field === "Links" ? found.catch(prefixedWith(`could not get container for ${ref}`)) : found)).task;
  };
  const longForms = hostConfig.objects("Mounts").map((mount) => cleanTarget(mount.text("Target")));
  const isBarePath = ({ type, source, target }: Mount): boolean =>
    type === "volume" && source === "" && !longForms.includes(target);
  return resolveOtherContainers(
    spec,
    { volumesFrom: setting("VolumesFrom"), links: setting("Links"), isBarePath },
    find,
  );
};

const createContainer = async (call: Call, api: Api): Promise<Answer> => {
  const name = (call.query.get("name") ?? "").replace(/^\//, "");
  if (name !== "" && !NAME.test(name)) throw invalidName(name);
  const body = withMovedFields(fieldsOf(await call.body()));
  if (Object.keys(body.sent).length === 0)
    throw new TswarmError("invalid", "config cannot be empty in order to create a container");
  await ensureCluster(api);
  const image = body.text("Image");
  if (image === "") throw new TswarmError("invalid", "no command specified, and no image: set the field Image");
  const platform = call.query.get("platform") ?? "";
  let found = await readImage(api, image, platform);
  if (found?.isReceived && (await updateCopy(api, image))) found = await readImage(api, image, platform);
  // Exactly this status makes clients pull the image.
  if (found === undefined)
    throw new TswarmError("not_found", `No such image: ${image}${platform === "" ? "" : ` for ${platform}`}`);
  const request = createRequest(name, body, found.config);
  const container = request.spec!.container!;
  if (call.version < 40) container.ipcMode ||= "shareable";
  const { entrypoint, args } = commandOf(container, found.config);
  if (entrypoint.length + args.length === 0) throw new TswarmError("invalid", "no command specified");
  container.imageDigest = found.digest;
  // The managers find the others.
  for (const mount of container.mounts)
    if (mount.type === "image") mount.imageDigest = (await readImage(api, mount.source))?.digest ?? "";
  const info = await api.local.info({});
  checkResources(body.object("HostConfig"), info);
  for (const mount of container.mounts) checkPropagation(mount, info.dataDir);
  container.mounts = container.mounts.map((mount) => withDefaultPropagation(mount, info.dataDir));
  request.node = info.nodeId;
  await resolveOthers(api, request.spec!, body.object("HostConfig")).catch(isNotTheImage);
  if (await lacksVolume(api, namedVolumes(container.mounts))) request.nodeChoice = NodeChoice.NODE_IMPLIED;
  const volumes = await nameVolumes(api, container);
  const { task, warnings } = await api.control.runContainer(request).catch(async (error) => {
    await removeVolumes(api.local, volumes);
    if (hasCode(error, "name_conflict")) return nameConflict(api, name, error);
    return isNotTheImage(error);
  });
  const isPrepared = (now: Task): boolean => observed(now) >= TaskState.TASK_READY || pendingReason(now) !== "";
  const prepared = await untilTask(managersOf(api), task!, call.signal, isPrepared);
  try {
    if (prepared !== undefined && containerState(prepared) === "created" && prepared.status?.error)
      throw new TswarmError("invalid", prepared.status.error);
    await createNamedVolumes(api, container);
  } catch (error) {
    await removeTask(api, task!.id);
    await removeVolumes(api.local, volumes);
    throw error;
  }
  if (found.warning) warnings.push(found.warning);
  const ofLabels = imageLabelWarning(found.config.Labels ?? {}, request.spec!);
  if (ofLabels) warnings.push(ofLabels);
  const ignored = createWarnings(body, info.description?.capabilities.apparmor !== undefined);
  return { status: 201, body: { Id: containerId(task!.id), Warnings: [...ignored, ...warnings] } };
};

const NOT_MODIFIED: Answer = { status: 304 };

/** Some clients send "{}" or "null". */
const LONGEST_EMPTY_BODY = 7;

const startContainer = async (call: Call, api: Api): Promise<Answer> => {
  // Very old clients send HostConfig here. It would have no effect.
  if (Number(call.request.headers["content-length"]) > LONGEST_EMPTY_BODY)
    throw new TswarmError(
      "invalid",
      "starting container with non-empty request body was deprecated since API v1.22 and removed in v1.24",
    );
  const { task } = await findContainer(api, call.params.id!);
  checkNotPaused(task);
  if (isUp(task)) return NOT_MODIFIED;
  await startRun(call, api, task, () => api.control.startContainer({ ref: task.id, awaitAttach: false }));
  return {};
};

/** The seconds until SIGKILL, and the signal before it. -1: no SIGKILL. */
const stopOptions = ({ query }: Call): { readonly graceMs: number | undefined; readonly signal: string } => {
  const seconds = integerOf(query, "t");
  const graceMs = seconds === undefined ? undefined : graceMsOf(seconds);
  return { graceMs, signal: query.get("signal") ?? "" };
};

const stopSignalOf = async (api: Api, task: Task, requested: string): Promise<string> => {
  const { stopSignal = "", imageDigest = "" } = task.spec?.container ?? {};
  return requested || stopSignal || (await readImage(api, imageDigest))?.config.StopSignal || "TERM";
};

/** Records the signal with which a container is asked to end. Monitors tell a stop from a crash by this event. */
const recordStopSignal = async (api: Api, task: Task, requested: string): Promise<void> => {
  if (!isUp(task)) return;
  const signal = parseSignal(await stopSignalOf(api, task, requested));
  if (signal !== undefined) api.events.add(containerEvent(task, "kill", Date.now(), { signal: String(signal) }));
};

const stopContainer = async (call: Call, api: Api): Promise<Answer> => {
  const { task } = await findContainer(api, call.params.id!);
  if (!isUp(task)) return NOT_MODIFIED;
  const request = { ref: task.id, ...stopOptions(call) };
  await recordStopSignal(api, task, request.signal);
  if (!isStandalone(task)) {
    const signal = await stopSignalOf(api, task, request.signal);
    await stopServiceContainer(api, task, signal, request.graceMs ?? task.spec!.container!.stopGraceMs ?? 0);
    return {};
  }
  await untilStopped(managersOf(api), (await api.control.stopContainer(request)).task!, call.signal);
  return {};
};

const restartContainer = async (call: Call, api: Api): Promise<Answer> => {
  const { task } = await findContainer(api, call.params.id!);
  // Its service starts the next one.
  if (!isStandalone(task) && isUp(task)) return stopContainer(call, api);
  const request = { ref: task.id, ...stopOptions(call) };
  await startRun(call, api, task, async () => {
    await recordStopSignal(api, task, request.signal);
    return api.control.restartContainer(request);
  });
  api.events.add(containerEvent(task, "restart", Date.now()));
  return {};
};

/** Returns false if the container has no process, because it waits for its restart or has just ended. */
const sendSignal = async (api: Api, task: Task, signal: string): Promise<boolean> => {
  try {
    await api.control.killContainer({ ref: task.id, signal });
    return true;
  } catch (error) {
    if (hasCode(error, "conflict") && isStandalone(task)) return false;
    throw error;
  }
};

const killContainer = async (call: Call, api: Api): Promise<Answer> => {
  const { task } = await findContainer(api, call.params.id!).catch(
    prefixedWith(`Cannot kill container: ${call.params.id}`),
  );
  const signal = call.query.get("signal") ?? "";
  const number = parseSignal(signal || "KILL");
  if (number === undefined)
    throw new TswarmError("invalid", `invalid signal: ${signal}. Use a name such as SIGHUP, or a number.`);
  if (!isUp(task))
    throw new TswarmError(
      "conflict",
      `Cannot kill container: ${call.params.id}: Container ${containerId(task.id)} is not running`,
    );
  // The container may die before the call returns.
  if (hasProcess(task)) api.events.add(containerEvent(task, "kill", Date.now(), { signal: String(number) }));
  if (!(await sendSignal(api, task, signal))) {
    await killRestarting(managersOf(api), task, signal, await stopSignalOf(api, task, ""), call.signal);
    return {};
  }
  if (number === parseSignal("KILL"))
    await untilTask(
      managersOf(api),
      task.id,
      call.signal,
      (now) => hasEnded(now) || now.status?.pid !== task.status?.pid,
    );
  return {};
};

const pauseContainer =
  (unpause: boolean) =>
  async (call: Call, api: Api): Promise<Answer> => {
    const { task } = await findContainer(api, call.params.id!);
    const state = containerState(task);
    const id = containerId(task.id);
    if (unpause !== (state === "paused"))
      throw new TswarmError("conflict", `Container ${id} ${unpause ? "is not paused" : "is already paused"}`);
    if (!unpause && state !== "running") throw notRunning(task);
    await api.control.pauseContainer({ ref: task.id, unpause });
    await untilTask(managersOf(api), task.id, call.signal, (now) => now.status?.paused !== unpause || hasEnded(now));
    return {};
  };

const renameContainer = async (call: Call, api: Api): Promise<Answer> => {
  const name = (call.query.get("name") ?? "").replace(/^\//, "");
  if (name === "") throw new TswarmError("invalid", "Neither old nor new names may be empty");
  const failed = prefixedWith("Error when allocating new name");
  if (!NAME.test(name)) failed(invalidName(name));
  const { task } = await findContainer(api, call.params.id!);
  if (name === task.name)
    throw new TswarmError("invalid", "Renaming a container with the same name as its current name");
  const renamed = await api.control.updateContainer({ ref: task.id, name, restart: undefined }).catch((error) => {
    if (hasCode(error, "name_conflict")) return nameConflict(api, name, error).catch(failed);
    throw error;
  });
  await untilKnown(api, renamed.task!, (known) => known.name, call.signal);
  return {};
};

/** What `POST /containers/{id}/update` can change. */
const updatableSettings = ({ spec }: Task) => {
  const { memorySwapBytes, cpuShares, cpusetCpus, cpusetMems, diskWeight, dockerSettings } = spec!.container!;
  const { limits, reservations, restart } = spec!;
  return {
    limits,
    reservations,
    restart,
    memorySwapBytes,
    cpuShares,
    cpusetCpus,
    cpusetMems,
    diskWeight,
    dockerSettings,
  };
};

const updateContainer = async (call: Call, api: Api): Promise<Answer> => {
  const body = fieldsOf(await call.body());
  checkUpdatable(body);
  checkConflicts(body);
  checkResources(body, await api.local.info({}));
  const { task } = await findContainer(api, call.params.id!);
  const restart = body.object("RestartPolicy").text("Name") === "" ? undefined : restartPolicy(body);
  if (isAutoRemoved(task) && restart !== undefined && restart.condition !== RestartCondition.RESTART_NONE)
    throw new TswarmError(
      "conflict",
      "Restart policy cannot be updated because AutoRemove is enabled for the container",
    );
  const { task: updated, warnings } = await api.control.updateContainer({
    ref: task.id,
    name: "",
    ...limitsUpdate(task, body, call.version),
    ...updatedLimits(body),
    restart,
  });
  await untilKnown(api, updated!, updatableSettings, call.signal);
  api.events.add(containerEvent(task, "update", Date.now()));
  return { body: { Warnings: [...updateWarnings(body), ...warnings] } };
};

const removeContainer = async (call: Call, api: Api): Promise<Answer> => {
  if (flagOf(call.query, "link")) return removeLink(call, api);
  const { task } = await findContainer(api, call.params.id!);
  const force = flagOf(call.query, "force");
  if (isUp(task) && !force)
    throw new TswarmError(
      "conflict",
      `You cannot remove a ${containerState(task)} container ${containerId(task.id)}: container is ${containerState(task)}` +
        `${containerState(task) === "paused" ? " and must be unpaused first" : ""}. ` +
        "Stop the container before attempting removal or force remove",
    );
  await recordStopSignal(api, task, "KILL");
  if (!isStandalone(task)) {
    await removeServiceContainer(api, task, call.signal);
    return {};
  }
  await removeTask(api, task.id);
  await untilGone(api, task.id, call.signal);
  if (flagOf(call.query, "v")) await removeAnonymousVolumes(api.local, [task]);
  return {};
};

const pruneContainers = async ({ query, signal }: Call, api: Api): Promise<Answer> => {
  const filters = pruneFilters(query, Date.now());
  const [{ tasks, networks }, { containers: sizes }] = await Promise.all([
    api.local.listContainers({ ref: "" }),
    api.local.diskUsage({}),
  ]);
  const { images } = await readSurroundings(api, tasks, networks);
  const matching = tasks.filter((task) => isStandalone(task) && isPruned(filters, task, filteredLabels(task, images)));
  const prune = async (task: Task): Promise<Task[]> => {
    await untilEndIsKnown(managersOf(api), task, signal);
    if (!(await pruneContainer(api.control, task))) return [];
    await untilGone(api, task.id);
    return [task];
  };
  const removed = (await Promise.all(matching.map(prune))).flat();
  const SpaceReclaimed = removed.reduce((sum, { id }) => sum + (sizes[id] ?? 0), 0);
  api.events.add(pruneEvent("container", SpaceReclaimed, Date.now()));
  return { body: { ContainersDeleted: removed.map(({ id }) => containerId(id)), SpaceReclaimed } };
};

export const lifeRoutes: readonly Route[] = [
  { method: "POST", path: "/containers/create", handle: createContainer },
  { method: "POST", path: "/containers/{id}/start", handle: startContainer },
  { method: "POST", path: "/containers/{id}/stop", handle: stopContainer },
  { method: "POST", path: "/containers/{id}/restart", handle: restartContainer },
  { method: "POST", path: "/containers/{id}/kill", handle: killContainer },
  { method: "POST", path: "/containers/{id}/pause", handle: pauseContainer(false) },
  { method: "POST", path: "/containers/{id}/unpause", handle: pauseContainer(true) },
  { method: "POST", path: "/containers/{id}/rename", handle: renameContainer },
  { method: "POST", path: "/containers/{id}/update", handle: updateContainer },
  { method: "DELETE", path: "/containers/{id}", handle: removeContainer },
  { method: "POST", path: "/containers/prune", handle: pruneContainers },
];
