// Serves BuildKit's gRPC API on one connection, as far as buildx needs it to build a Dockerfile. For each build, it makes these
// calls at the same time:
//
// - Control.Solve names the session and the outputs, and returns the result.
// - Control.Status returns the progress.
// - LLBBridge.Solve names the frontend and its options. Then LLBBridge.Return lets the build begin.
import { type Duplex, duplexPair } from "node:stream";
import { pipeline } from "node:stream/promises";
import { ServerCredentials } from "@grpc/grpc-js";
import { fieldError, TswarmError } from "#base/errors.ts";
import type { Queue } from "#base/queue.ts";
import { VERSION } from "#base/version.ts";
import { bytesOf } from "#client/archives.ts";
import { remoteFiles } from "#engine-api/build-input.ts";
import { timestampOf } from "#engine-api/buildkit/progress.ts";
import { type Build, createStatusQueue, runBuild } from "#engine-api/buildkit/run-build.ts";
import type { Session } from "#engine-api/buildkit/session.ts";
import { findSession, SESSION_HEADER, serveSession } from "#engine-api/buildkit/sessions.ts";
import { transportOver } from "#engine-api/buildkit/transport.ts";
import type { Api } from "#engine-api/http/route.ts";
import { needsBuildKit, OTHER_BUILDER, solveStart } from "#engine-api/translate/image/buildkit.ts";
import {
  type Bytes,
  ControlDefinition,
  type SolveRequest,
  type StatusResponse,
  type UsageRecord,
} from "#proto/gen/buildkit-control.ts";
import { LLBBridgeDefinition } from "#proto/gen/buildkit-gateway.ts";
import { DiskRequest } from "#proto/gen/control.ts";
import { createGrpcServer } from "#proto/rpc/create-server.ts";
import { addService, type Handlers, type RpcContext } from "#proto/rpc/server.ts";

type Description = Pick<SolveRequest, "frontend" | "frontendOptions">;

/** What the calls of one build share. */
type Job = {
  readonly statuses: Queue<StatusResponse>;
  /** Resolves with the client's error, or with "" if it has described the build. */
  readonly returned: PromiseWithResolvers<string>;
  /** Stays undefined if buildx only wants to know the capabilities. */
  description?: Description;
  /** How many of Solve and Status have not ended yet. */
  openCalls: number;
};

/** Of one connection. */
const MAX_JOBS = 1_000;

/** Without these, buildx would use an older form of the calls. */
const CAPABILITIES = ["solve.base", "return", "returnmap", "proto.refarray", "frontend.inputs", "importcaches"];

/** The host in the URL of an archive that the session has. */
const UPLOAD_HOST = "buildkit-session";

const noLlb = (): TswarmError =>
  needsBuildKit("context", "can't fetch URLs for buildx or run LLB", "Build a local folder");

const exportersOf = ({ exporters, exporter, exporterAttributes }: SolveRequest): SolveRequest["exporters"] =>
  exporters.length > 0 || exporter === "" ? exporters : [{ type: exporter, attributes: exporterAttributes }];

/** Translates a request, and finds the sessions that have its files. */
const buildOf = async (
  request: SolveRequest,
  { frontend, frontendOptions: options }: Description,
  signal: AbortSignal,
): Promise<Build> => {
  if (request.sourcePolicy.length > 0) throw needsBuildKit("source policy", "can't enforce it", OTHER_BUILDER);
  const start = solveStart(frontend, options, exportersOf(request));
  const session = await findSession(request.session, signal);
  // Builds that have the same folder get it from a common session.
  const sessionWith = (folder: string): Promise<Session> =>
    findSession(options[`local-sessionid:${folder}`] ?? request.session, signal);
  if (options.context === undefined)
    return {
      start,
      session,
      dockerfile: await sessionWith("dockerfile"),
      context: await sessionWith("context"),
      sessionWith,
    };
  const dockerfile = options.dockerfilekey === undefined ? undefined : await sessionWith("dockerfile");
  const url = URL.parse(options.context);
  const context =
    url?.host === UPLOAD_HOST ? session.upload(url) : await remoteFiles(options.context, start.dockerfile, signal);
  return { start, session, dockerfile, context, sessionWith };
};

/** The cache is shown as one record. */
const cacheRecord = (size: number): UsageRecord => ({
  id: "tswarm",
  size,
  createdAt: timestampOf(Date.now()),
  description: "results of earlier builds",
});

/** The calls that describe the builder and its cache. */
const builderHandlers = ({ local }: Api): Omit<Handlers<ControlDefinition>, "solve" | "status" | "session"> => ({
  info: async () => ({ version: { package: "tswarm", version: VERSION } }),
  async listWorkers() {
    const { nodeId, description } = await local.info({});
    // The address for `--add-host name=host-gateway`. Builds have the network of the node.
    const labels = { "org.mobyproject.buildkit.worker.moby.host-gateway-ip": "127.0.0.1" };
    return { workers: [{ id: nodeId, labels, platforms: [{ os: "linux", architecture: description?.arch ?? "" }] }] };
  },
  diskUsage: async () => ({ records: [cacheRecord((await local.diskUsage({})).buildCacheBytes)] }),
  async *prune() {
    const { reclaimedBytes } = await local.disk(DiskRequest.fromPartial({ prune: { buildCache: true } }));
    yield cacheRecord(reclaimedBytes);
  },
});

/** Serves a session whose connection is a call. `buildx bake` opens these for folders that several builds need. */
async function* tunnelSession(requests: AsyncIterable<Bytes>, { metadata, signal }: RpcContext): AsyncGenerator<Bytes> {
  const [tunnel, connection] = duplexPair();
  const close = (): void => {
    tunnel.destroy();
    connection.destroy();
  };
  pipeline(bytesOf(requests), tunnel, { signal }).catch(close);
  const served = serveSession(String(metadata?.get(SESSION_HEADER)[0]), connection);
  served.then(() => connection.end(), close);
  signal.addEventListener("abort", close, { once: true });
  for await (const data of tunnel) yield { data };
}

/** Resolves when the connection has closed. That cancels its builds. */
export const serveControl = async (connection: Duplex, api: Api): Promise<void> => {
  const { stream, closed } = transportOver(connection);
  const jobs = new Map<string, Job>();
  /** Any call of a build may be the first one. */
  const jobOf = (ref: string): Job => {
    if (!jobs.has(ref) && jobs.size >= MAX_JOBS)
      throw fieldError("exhausted", "ref", `the connection has ${MAX_JOBS} builds`, "Wait until some have ended");
    const job = jobs.get(ref) ?? { statuses: createStatusQueue(), returned: Promise.withResolvers(), openCalls: 2 };
    jobs.set(ref, job);
    return job;
  };
  const leave = (ref: string, job: Job): void => {
    if (--job.openCalls === 0) jobs.delete(ref);
  };
  const jobOfCall = ({ metadata }: RpcContext): Job => jobOf(String(metadata?.get("buildkit-controlapi-buildid")[0]));

  /** Returns the digest of the image, or undefined if the client has asked for none. */
  const solve = async (request: SolveRequest, job: Job, signal: AbortSignal): Promise<string | undefined> => {
    if (request.definition.length > 0) throw noLlb();
    if (request.frontend === "") {
      const cancel = (): void => job.returned.resolve("the build was cancelled");
      if (signal.aborted) cancel();
      signal.addEventListener("abort", cancel, { once: true });
      const error = await job.returned.promise;
      if (error !== "") throw new TswarmError("invalid", error);
    }
    const description = request.frontend === "" ? job.description : request;
    return description && runBuild(api, await buildOf(request, description, signal), job.statuses, signal);
  };

  const server = createGrpcServer();
  addService(server, ControlDefinition, {
    ...builderHandlers(api),
    session: tunnelSession,
    async solve(request, { signal }) {
      const job = jobOf(request.ref);
      try {
        const digest = await solve(request, job, signal);
        const names = exportersOf(request)[0]?.attributes.name;
        return {
          exporterResponse: {
            ...(digest && { "containerimage.digest": digest }),
            ...(names && { "image.name": names }),
          },
        };
      } finally {
        job.statuses.end();
        leave(request.ref, job);
      }
    },
    async *status({ ref }, { signal }) {
      const job = jobOf(ref);
      signal.addEventListener("abort", job.statuses.end, { once: true });
      try {
        yield* job.statuses;
      } finally {
        leave(ref, job);
      }
    },
  });
  addService(server, LLBBridgeDefinition, {
    ping: async () => ({ capabilities: CAPABILITIES.map((id) => ({ id, enabled: true })) }),
    async solve(request, context) {
      if (request.frontend === "") throw noLlb();
      jobOfCall(context).description = request;
      return {};
    },
    async return({ error }, context) {
      jobOfCall(context).returned.resolve(error === undefined ? "" : error.message || "the client has failed");
      return {};
    },
  });
  server.createConnectionInjector(ServerCredentials.createInsecure()).injectConnection(stream);
  await closed;
  server.forceShutdown();
};
