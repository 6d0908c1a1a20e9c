// Files of containers: copies, changes, exports and images that are made from them.
import { fieldError, TswarmError } from "#base/errors.ts";
import { archiveOf, callFiles, type FilesAnswer, type FilesRequest, isMissingFile } from "#client/archives.ts";
import { flagOf } from "#engine-api/http/query.ts";
import type { Api, Call, Headers, Route } from "#engine-api/http/route.ts";
import { findContainer } from "#engine-api/routes/container/find-container.ts";
import { changesOf, withTag } from "#engine-api/routes/images.ts";
import { instructionsOf } from "#engine-api/translate/container/config.ts";
import { pathStat } from "#engine-api/translate/container/file-info.ts";
import { containerEvent, tagEvents } from "#engine-api/translate/events.ts";
import type { FileInfo } from "#proto/gen/control.ts";
import { coded } from "#proto/model/reasons.ts";

/** Docker's events for requests that copy files. */
const ACTIONS: Partial<Record<FilesRequest["$case"], string>> = {
  commit: "commit",
  export: "export",
  read: "archive-path",
  write: "extract-to-dir",
};

/** Yields the answers to a request about the files of the container `{id}`. */
async function* askFiles(
  { params, signal }: Call,
  api: Api,
  request: FilesRequest,
  archive?: AsyncIterable<Uint8Array>,
) {
  const { task } = await findContainer(api, params.id!);
  yield* callFiles(api.control, task.id, request, archive, signal);
  const action = ACTIONS[request.$case];
  if (action !== undefined) api.events.add(containerEvent(task, action, Date.now()));
}

const pathOf = ({ query }: Call): string => {
  const path = query.get("path");
  if (path) return path;
  throw fieldError("invalid", "path", coded("missing", {}, "it is missing"), "Name a file or folder of the container");
};

/** Clients recognize missing files by these words of Docker. */
const explainMissing = (error: unknown, { params }: Call, path: string): unknown =>
  isMissingFile(error)
    ? new TswarmError("not_found", `Could not find the file ${path} in container ${params.id}`)
    : error;

/** Returns the description of a file, and the rest of the answers. */
const openFile = async (call: Call, api: Api, $case: "stat" | "read") => {
  const path = pathOf(call);
  const outputs = askFiles(call, api, { $case, value: path });
  const first = await outputs.next().catch((error) => {
    throw explainMissing(error, call, path);
  });
  const info = (first.value as FilesAnswer & { readonly $case: "info" }).value as FileInfo;
  const headers: Headers = { "Content-Type": "application/x-tar", "X-Docker-Container-Path-Stat": pathStat(info) };
  return { headers, outputs };
};

export const containerFileRoutes: readonly Route[] = [
  {
    method: "HEAD",
    path: "/containers/{id}/archive",
    isPrivileged: true,
    async handle(call, api) {
      const { headers } = await openFile(call, api, "stat");
      return { status: 200, headers };
    },
  },
  {
    method: "GET",
    path: "/containers/{id}/archive",
    isPrivileged: true,
    async handle(call, api) {
      const { headers, outputs } = await openFile(call, api, "read");
      return { headers, stream: archiveOf(outputs) };
    },
  },
  {
    method: "PUT",
    path: "/containers/{id}/archive",
    async handle(call, api) {
      const path = pathOf(call);
      const keepKinds = flagOf(call.query, "noOverwriteDirNonDir");
      const value = { path, keepKinds, containerOwner: flagOf(call.query, "copyUIDGID"), onlyEmpty: false };
      try {
        for await (const _ of askFiles(call, api, { $case: "write", value }, call.request));
      } catch (error) {
        throw explainMissing(error, call, path);
      }
      return { status: 200 };
    },
  },
  {
    method: "GET",
    path: "/containers/{id}/changes",
    async handle(call, api) {
      for await (const output of askFiles(call, api, { $case: "changes", value: true }))
        if (output.$case === "changes")
          return { body: output.value.changes.map(({ path, kind }) => ({ Path: path, Kind: kind })) };
      throw new TswarmError("unavailable", "the container's node did not answer");
    },
  },
  {
    method: "GET",
    path: "/containers/{id}/export",
    isPrivileged: true,
    async handle(call, api) {
      // An unknown container must have a status of an error, so wait for the description of its root folder.
      for await (const _ of askFiles(call, api, { $case: "stat", value: "/" }));
      const outputs = askFiles(call, api, { $case: "export", value: true });
      return { headers: { "Content-Type": "application/octet-stream" }, stream: archiveOf(outputs) };
    },
  },
  {
    method: "POST",
    path: "/commit",
    async handle(call, api) {
      const { query } = call;
      const [id, repository] = [query.get("container"), query.get("repo")];
      const config = await call.body();
      if (!id) throw fieldError("invalid", "container", "it is missing", "Name a container");
      const value = {
        image: repository ? withTag(repository, query.get("tag")) : "",
        author: query.get("author") ?? "",
        comment: query.get("comment") ?? "",
        changes: [...instructionsOf(config), ...changesOf(query)],
        noPause: !flagOf(query, "pause", true),
      };
      const container = { ...call, params: { id } };
      let Id = "";
      for await (const output of askFiles(container, api, { $case: "commit", value }))
        if (output.$case === "image") Id = output.value;
      if (Id === "") throw new TswarmError("unavailable", "the container's node did not answer");
      if (value.image !== "") for (const event of tagEvents(Id, [value.image], Date.now())) api.events.add(event);
      return { status: 201, body: { Id } };
    },
  },
];
