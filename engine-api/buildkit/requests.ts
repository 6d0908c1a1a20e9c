// The HTTP requests of BuildKit's clients: `POST /session`, `POST /grpc` of buildx, and `POST /build?version=2` of Docker 20.10 and
// libraries. See docs/design/buildkit.md.
import { fieldError, TswarmError } from "#base/errors.ts";
import { remoteFiles } from "#engine-api/build-input.ts";
import { serveControl } from "#engine-api/buildkit/control.ts";
import { createRendezvous } from "#engine-api/buildkit/rendezvous.ts";
import { type Build, createStatusQueue, runBuild } from "#engine-api/buildkit/run-build.ts";
import { findSession, SESSION_HEADER, serveSession } from "#engine-api/buildkit/sessions.ts";
import { flagOf } from "#engine-api/http/query.ts";
import type { Api, Call, HijackAnswer } from "#engine-api/http/route.ts";
import { buildStart, outputTypes } from "#engine-api/translate/image/build.ts";
import { checkOutputs } from "#engine-api/translate/image/buildkit.ts";
import { StatusResponse } from "#proto/gen/buildkit-control.ts";
import { encodeMessage } from "#proto/rpc/encode.ts";

/** As `remote`: the archive is the body of a second request, whose `buildid` begins with this text and a colon. */
const UPLOAD = "upload-request";

/** Builds that wait for their archive. The function resolves when the build has no more use for it. */
const uploads = createRendezvous<(archive: AsyncIterable<Uint8Array>) => Promise<void>>("build");
/** The builds of `POST /build`, by `buildid`. */
const running = new Map<string, AbortController>();

/** Accepts `POST /session`. */
export const acceptSession = ({ request }: Call): HijackAnswer["serve"] => {
  const id = request.headers[SESSION_HEADER];
  if (typeof id === "string") return (connection) => serveSession(id, connection);
  throw fieldError("invalid", SESSION_HEADER, "it is missing", "Send the id of the session");
};

/** Accepts `POST /grpc`. */
export const acceptControl =
  (_call: Call, api: Api): HijackAnswer["serve"] =>
  (connection) =>
    serveControl(connection, api);

/** Does nothing if the build has ended already. */
export const cancelBuild = ({ query }: Call): void => running.get(query.get("id") ?? "")?.abort();

/** Yields the archive of the second request. That one is answered at the end of the archive, or of the build. */
async function* uploadedFiles(buildId: string, signal: AbortSignal): AsyncGenerator<Uint8Array> {
  signal.throwIfAborted();
  const arrived = Promise.withResolvers<AsyncIterable<Uint8Array> | undefined>();
  const read = Promise.withResolvers<void>();
  const withdraw = uploads.offer(buildId, (archive) => {
    arrived.resolve(archive);
    return read.promise;
  });
  const end = (): void => {
    signal.removeEventListener("abort", end);
    withdraw();
    arrived.resolve(undefined);
    read.resolve();
  };
  signal.addEventListener("abort", end);
  try {
    const archive = await arrived.promise;
    if (archive === undefined) throw new TswarmError("cancelled", "the build was cancelled");
    yield* archive;
  } finally {
    end();
  }
}

const buildOf = async ({ query, request }: Call, signal: AbortSignal): Promise<Build> => {
  // This comes before all checks. Docker 20.10 hangs if its build ends before it has begun to serve its session.
  const id = query.get("session");
  const session = id ? await findSession(id, signal) : undefined;
  checkOutputs(outputTypes(query));
  const credentials = request.headers["x-registry-config"]?.toString();
  const start = buildStart(query, credentials);
  const remote = query.get("remote") ?? "";
  if (remote === "client-session") {
    if (session !== undefined) return { start, session, dockerfile: session, context: session };
    throw fieldError("invalid", "session", "it is missing", "Name the session that has the files");
  }
  const withArchive = (context: AsyncIterable<Uint8Array>): Build => ({
    start,
    session,
    dockerfile: undefined,
    context,
  });
  if (remote === UPLOAD) return withArchive(uploadedFiles(query.get("buildid") ?? "", signal));
  return withArchive(remote === "" ? request : await remoteFiles(remote, start.dockerfile, signal));
};

/** Yields the lines that answer `POST /build?version=2`. */
export async function* build(call: Call, api: Api): AsyncGenerator<object> {
  const id = call.query.get("buildid") ?? "";
  if (id.startsWith(`${UPLOAD}:`)) {
    const deliver = await uploads.find(id.slice(UPLOAD.length + 1), call.signal);
    return await deliver(call.request);
  }
  const ending = new AbortController();
  const signal = AbortSignal.any([call.signal, ending.signal]);
  if (id !== "") running.set(id, ending);
  try {
    const statuses = createStatusQueue();
    const built = runBuild(api, await buildOf(call, signal), statuses, signal);
    built.then(statuses.end, statuses.end);
    for await (const status of statuses)
      yield { id: "moby.buildkit.trace", aux: encodeMessage(StatusResponse, status).toString("base64") };
    const digest = await built;
    yield { id: "moby.image.id", aux: { ID: digest } };
    if (flagOf(call.query, "q")) yield { stream: `${digest}\n` };
  } finally {
    running.delete(id);
    ending.abort();
  }
}
