// Runs a build for a client of BuildKit: fetches its files, passes them to the node's builder, and answers the builder's questions.
import { TswarmError } from "#base/errors.ts";
import { messageBytes } from "#base/message-bytes.ts";
import { createQueue, type Queue } from "#base/queue.ts";
import { upload } from "#client/archives.ts";
import { type OpenFolder, serveFolders } from "#client/build-folders.ts";
import { fetchContext, fetchDockerfile } from "#engine-api/buildkit/client-files.ts";
import { createProgress, type Progress } from "#engine-api/buildkit/progress.ts";
import type { Session } from "#engine-api/buildkit/session.ts";
import { connectAgents } from "#engine-api/buildkit/ssh-agents.ts";
import type { Api } from "#engine-api/http/route.ts";
import { tagEvents } from "#engine-api/translate/events.ts";
import type { StatusResponse } from "#proto/gen/buildkit-control.ts";
import type { BuildImageRequest, BuildStart } from "#proto/gen/node.ts";

export type Build = {
  readonly start: BuildStart;
  /** The session for secrets, SSH agents and credentials. Clients that send an archive may have none. */
  readonly session: Session | undefined;
  /** The session with the Dockerfile. Undefined: it is in the archive. */
  readonly dockerfile: Session | undefined;
  /** The session with the files, or an archive. */
  readonly context: Session | AsyncIterable<Uint8Array>;
  /** Returns the session that has a further context. */
  readonly sessionWith?: (folder: string) => Promise<Session>;
};

/** What the other side has not received yet, in either direction. Above it, the build waits. */
const MAX_WAITING_BYTES = 1 << 20;

/** Creates the queue for the progress of a build. */
export const createStatusQueue = (): Queue<StatusResponse> => createQueue<StatusResponse>(messageBytes);

/** @param replies what is sent after the first message, and after an archive */
async function* requestsOf(
  { start, session, context }: Build,
  dockerfileText: string,
  progress: Progress,
  replies: AsyncIterable<BuildImageRequest>,
): AsyncGenerator<BuildImageRequest> {
  const first = { ...start, dockerfileText, answersQuestions: session !== undefined };
  if (Symbol.asyncIterator in context) {
    yield* upload(first, progress.transfer(context));
    yield { input: { $case: "dataEnd", value: true } };
  } else yield { input: { $case: "start", value: { ...first, contextKey: "" } } };
  // The builder reports nothing until it has them.
  progress.begin("[internal] load base images");
  yield* replies;
}

/** @param ignored the Dockerfile's own .dockerignore */
const foldersOf =
  ({ session, context, sessionWith }: Build, ignored: string | undefined, progress: Progress): OpenFolder =>
  async (request) => {
    const isMain = request.name === "context";
    const owner = isMain ? (context as Session) : ((await sessionWith?.(request.name)) ?? session!);
    const { entries, read } = await fetchContext(owner, request, isMain ? ignored : undefined);
    return { entries, read: (indexes) => progress.transfer(read(indexes)) };
  };

/**
 * Returns the digest of the image. The caller must end `statuses`, and the calls of the sessions.
 * @param statuses gets the progress. The build waits for its reader
 */
export const runBuild = async (
  { local, events }: Pick<Api, "local" | "events">,
  build: Build,
  statuses: Queue<StatusResponse>,
  signal: AbortSignal,
): Promise<string> => {
  const { session } = build;
  const progress = createProgress(build.start.names, statuses.push);
  const replies = createQueue<BuildImageRequest>(messageBytes);
  const reply = (input: BuildImageRequest["input"]): Promise<void> => {
    replies.push({ input });
    return replies.waitForRoom(MAX_WAITING_BYTES);
  };
  const askAgent = session && connectAgents(session, (value) => reply({ $case: "ssh", value }));
  // Ends the wait for a reader that has stopped reading.
  signal.addEventListener("abort", statuses.end, { once: true });
  try {
    let digest = "";
    const name = build.start.dockerfile || "Dockerfile";
    if (build.dockerfile) progress.begin(`[internal] load build definition from ${name}`);
    const { text = "", ignored } = build.dockerfile ? await fetchDockerfile(build.dockerfile, name) : {};
    const serve = serveFolders(foldersOf(build, ignored, progress), reply, replies.fail);
    for await (const { output, stepId } of local.buildImage(requestsOf(build, text, progress, replies), { signal })) {
      if (output === undefined) continue;
      serve(output);
      if (output.$case === "question")
        await reply({ $case: "answer", value: { data: await session?.answer(output.value) } });
      if (output.$case === "ssh") await askAgent?.(output.value);
      if (output.$case === "image") digest = output.value;
      progress.show(output, stepId);
      await statuses.waitForRoom(MAX_WAITING_BYTES);
    }
    for (const event of tagEvents(digest, build.start.names, Date.now())) events.add(event);
    return digest;
  } catch (cause) {
    const error = signal.aborted ? new TswarmError("cancelled", "the build was cancelled", { cause }) : cause;
    progress.end(TswarmError.from(error).message);
    throw error;
  } finally {
    replies.end();
  }
};
