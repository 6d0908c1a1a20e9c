// Serves `tsctl cp`, `diff`, `export` and `commit` for containers of this node.

import { closeSync, constants, fstatSync, openSync } from "node:fs";
import { fieldError, TswarmError } from "#base/errors.ts";
import { withFd } from "#base/linux/descriptors.ts";
import { isMounted } from "#base/linux/mount-table.ts";
import type { Queue } from "#base/queue.ts";
import { inPieces } from "#client/archives.ts";
import { frozenWriters } from "#node-agent/api/streams/backups.ts";
import { commitContainer } from "#node-agent/api/streams/commit.ts";
import { readFiles } from "#node-agent/api/streams/read-files.ts";
import { MAX_WAITING_BYTES, type StreamContext } from "#node-agent/api/streams/stream-context.ts";
import { openFolder, withPlace } from "#node-agent/containers/runtime/places.ts";
import { userIn } from "#node-agent/containers/runtime/rootfs-file.ts";
import { listChanges } from "#node-agent/storage/container-files/list-changes.ts";
import { mountPointsOf } from "#node-agent/storage/container-files/mount-points.ts";
import { packFiles } from "#node-agent/storage/container-files/pack-files.ts";
import { unpackFiles } from "#node-agent/storage/container-files/unpack-files.ts";
import { createWriteGuard } from "#node-agent/storage/images/layers/write-guard.ts";
import { verifyChecksum, withChecksum } from "#node-agent/storage/volumes/archive-checksum.ts";
import type { OpenFiles } from "#node-agent/tasks/reconcile/open-files.ts";
import type { TaskRunner } from "#node-agent/tasks/reconcile/task-runner.ts";
import type { CommitContainer, FilesOutput, FilesStart, WriteFiles } from "#proto/gen/control.ts";
import type { AgentFilesRequest, AgentFrame, ClientFrame } from "#proto/gen/dispatcher.ts";

type Output = NonNullable<FilesOutput["output"]>;

/** Yields the archive that the client sends. Throws `cancelled` if it disconnects before the end. */
async function* archiveFrom(input: AsyncIterable<ClientFrame>): AsyncGenerator<Uint8Array> {
  for await (const { frame } of input) {
    const message = frame?.$case === "files" ? frame.value.input : undefined;
    if (message?.$case === "end") return;
    if (message?.$case === "data") yield message.value;
  }
  throw new TswarmError("cancelled", "the client disconnected before the end of the archive");
}

/** Errors about a path of the user. Others pass unchanged. */
const explain = (thrown: unknown, path: string, container: string): unknown => {
  const { code } = thrown as NodeJS.ErrnoException;
  const remedy = `List files with \`tsctl exec ${container} ls\``;
  if (code === "ENOENT") return fieldError("not_found", "path", `${container} has no file ${path}`, remedy);
  if (code === "ENOTDIR") return fieldError("invalid", "path", `${path} is not a directory in ${container}`, remedy);
  if (code === "ELOOP") return fieldError("invalid", "path", `${path} has too many links in ${container}`, remedy);
  if (code === "EROFS")
    return fieldError("invalid", "path", `${path} is marked read-only in ${container}`, "Choose another folder");
  if (code === "EBUSY")
    return fieldError(
      "invalid",
      "path",
      `a mount in ${path} of ${container} can't be replaced (device or resource busy)`,
      "Change the source of the mount",
    );
  return thrown;
};

/** The user of the container, as numbers. Undefined if none is set. */
const ownerOf = ({ task, image, merged }: OpenFiles): { readonly uid: number; readonly gid: number } | undefined => {
  const user = task.spec!.container!.user || image.config.user;
  if (user === "") return undefined;
  return userIn(merged, user);
};

const write = async (
  files: OpenFiles,
  request: WriteFiles,
  archive: AsyncIterable<Uint8Array>,
  signal: AbortSignal,
): Promise<void> => {
  const { root, upper, task, firstId } = files;
  const { path, keepKinds, containerOwner } = request;
  withFd(openFolder(root, path), (folder) => {
    // A container that does not run has its root filesystem mounted for writing.
    const isRootfs = fstatSync(folder).dev === fstatSync(root).dev;
    if (task.spec!.container!.readOnly && isRootfs)
      throw fieldError("invalid", "path", "container rootfs is marked read-only", "Copy into one of its volumes");
  });
  const owner = containerOwner ? ownerOf(files) : undefined;
  await unpackFiles(root, path, archive, {
    keepsKinds: keepKinds,
    owner,
    firstId,
    guard: createWriteGuard(upper, signal),
  });
};

/** The container may have ended, or somebody else has continued it. Otherwise the client must know that it is still paused. */
const unlessEnded = (error: unknown): void => {
  if (!["conflict", "not_found"].includes(TswarmError.from(error).code)) throw error;
};

/** Freezes the processes of a running container meanwhile, so that they don't change files that belong together. */
const commitPaused = async (
  files: OpenFiles,
  request: CommitContainer,
  { requests }: Pick<TaskRunner, "requests">,
  images: StreamContext["images"],
): Promise<string> => {
  const { id } = files.task;
  // This fails if the container does not run, or is paused already.
  const isPaused =
    !request.noPause &&
    (await requests.pause(id, true).then(
      () => true,
      () => false,
    ));
  try {
    return await commitContainer(files, request, images);
  } finally {
    if (isPaused) await requests.pause(id, false).catch(unlessEnded);
  }
};

type Request = NonNullable<FilesStart["request"]>;

const withFolder = async (path: string, use: (folder: number) => Promise<void>): Promise<void> => {
  using cleanup = new DisposableStack();
  const folder = cleanup.adopt(openSync(path, constants.O_RDONLY | constants.O_DIRECTORY), closeSync);
  await use(folder);
};

const unpackInVolume = (folder: string, archive: AsyncIterable<Uint8Array>, write: WriteFiles): Promise<void> => {
  const options = { keepsKinds: write.keepKinds, needsEnd: true, ownsFolder: true, guard: createWriteGuard(folder) };
  return withFolder(folder, (root) => unpackFiles(root, write.path, archive, options));
};

/** Reads or writes the files of a volume. */
const serveVolume = async (
  name: string,
  request: Request,
  { volumes, tasks, signal }: Pick<StreamContext, "volumes" | "tasks"> & { readonly signal: AbortSignal },
  sendArchive: (archive: AsyncIterable<Uint8Array>) => Promise<void>,
  archive: AsyncIterable<Uint8Array>,
): Promise<void> => {
  const similar = await volumes.list({ size: false, filters: [{ key: "name", values: [name] }] });
  const { mountpoint, error, driverOpts, tasks: users = [] } = similar.find((v) => v.name === name) ?? {};
  if (mountpoint === undefined)
    throw fieldError("not_found", "volume", `${name} is not on this node`, "See `tsctl volume ls`");
  if (error) throw new TswarmError("unavailable", error);
  if (Object.keys(driverOpts ?? {}).length > 0 && !isMounted(mountpoint))
    throw fieldError(
      "conflict",
      "volume",
      `${name} is not mounted`,
      "Start a container that uses it, and use `tsctl cp`",
    );
  if (request.$case === "read") {
    const writers = users.length > 0 ? frozenWriters({ tasks }) : undefined;
    await using moment = await volumes.openMoment({ volume: name, writers, signal });
    // An archive without its checksum is refused.
    async function* unchanged(files: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
      yield* files;
      moment.requireUnchanged();
    }
    return await withFolder(moment.path, (root) =>
      withPlace(root, request.value, (place) => sendArchive(withChecksum(unchanged(packFiles(place, "."))))),
    );
  }
  if (request.$case !== "write") throw new TswarmError("unsupported", "volumes can only be read and written");
  const unpack = (folder: string, source: AsyncIterable<Uint8Array>): Promise<void> =>
    unpackInVolume(folder, source, request.value);
  return volumes.fill(
    { name, mountpoint },
    { archive: verifyChecksum(archive), unpack, force: !request.value.onlyEmpty },
  );
};

type FilesContext = Pick<StreamContext, "tasks" | "images" | "volumes" | "volumeReports" | "tags" | "describe">;

/** Resolves when everything was sent. */
export const serveFiles = async (
  { taskId, start }: AgentFilesRequest,
  { tasks, images, volumes, volumeReports, tags, describe }: FilesContext,
  out: Queue<AgentFrame>,
  input: AsyncIterable<ClientFrame>,
  signal: AbortSignal,
): Promise<void> => {
  const request = start?.request;
  if (request === undefined) throw new TswarmError("unsupported", "this node's version does not support this request");
  const send = (output: Output): void => out.push({ frame: { $case: "files", value: { output } } });
  const sendArchive = async (archive: AsyncIterable<Uint8Array>): Promise<void> => {
    for await (const { data } of inPieces(archive)) {
      if (signal.aborted) return;
      send({ $case: "data", value: data });
      await out.waitForRoom(MAX_WAITING_BYTES);
    }
  };
  if (start!.volume !== "" && request.$case === "write" && request.value.newVolume) {
    const write = (folder: string): Promise<void> => unpackInVolume(folder, archiveFrom(input), request.value);
    await volumes.moves.upload({ ...request.value.newVolume, name: start!.volume, write, signal });
    // The deployment that follows relies on the record.
    return volumeReports.recorded();
  }
  if (start!.volume !== "")
    return serveVolume(start!.volume, request, { volumes, tasks, signal }, sendArchive, archiveFrom(input));
  const files = await tasks.openFiles(taskId);
  const { merged, upper, image, task, firstId } = files;
  try {
    switch (request.$case) {
      case "stat":
      case "read":
        return await readFiles(files, request.value, async (info, archive) => {
          send({ $case: "info", value: info });
          if (request.$case === "read") await sendArchive(archive);
        });
      case "write":
        return await write(files, request.value, archiveFrom(input), signal);
      case "export":
        return await sendArchive(packFiles(merged, "", { isOneFilesystem: true, firstId }));
      case "changes": {
        const changes = await listChanges({ upper, layers: image.layers, mountPoints: mountPointsOf(task) });
        return send({ $case: "changes", value: { changes } });
      }
      case "commit": {
        const digest = await commitPaused(files, request.value, tasks, images);
        const warning = await tags.named([{ digest, names: [request.value.image] }], {});
        await describe();
        send({ $case: "image", value: digest });
        if (warning !== undefined) send({ $case: "warning", value: warning });
        return;
      }
    }
  } catch (error) {
    const path = request.$case === "write" ? request.value.path : String(request.value);
    throw explain(error, path, task.name);
  } finally {
    await files.close();
  }
};
