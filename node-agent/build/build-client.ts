// What a build gets from its client while it runs: files, secrets, SSH agents, and credentials for registries. tsctl sends the last
// three with the first message. Clients of BuildKit can't list theirs, so they are asked for those that a step needs.
import { fieldError, TswarmError } from "#base/errors.ts";
import { Mutex } from "#base/flow-control/mutex.ts";
import { ownValue } from "#base/own-value.ts";
import { createQueue } from "#base/queue.ts";
import type { BuildImageRequest, BuildImageResponse, BuildQuestion, BuildStart, FileList } from "#proto/gen/node.ts";
import { forwardSsh } from "./ssh-forwarding.ts";

/** Each answer takes memory until the build ends. */
const MAX_QUESTIONS = 200;
/** Lists and pieces of files that the build has not read yet. */
const MAX_WAITING_MESSAGES = 8;

export type Send = (output: NonNullable<BuildImageResponse["output"]>) => void;

/**
 * @param requests the messages after the first one, and after an archive
 * @param signal aborted when the build ends. Then no question has an answer
 */
export const followClient = (
  start: BuildStart,
  requests: AsyncIterator<BuildImageRequest>,
  send: Send,
  signal: AbortSignal,
) => {
  const ssh = forwardSsh((value) => send({ $case: "ssh", value }));
  const files = createQueue<FileList | Uint8Array>();
  let isAnswering = start.answersQuestions;
  let onAnswer = (_data: Buffer | undefined): void => {};

  const receive = async (): Promise<void> => {
    for (let next = await requests.next(); !next.done; next = await requests.next()) {
      const { input } = next.value;
      if (input?.$case === "ssh") ssh.receive(input.value);
      if (input?.$case === "answer") onAnswer(input.value.data);
      if (input?.$case === "files" || input?.$case === "data") files.push(input.value);
      await files.waitForRoom(MAX_WAITING_MESSAGES);
    }
  };
  const stop = (): void => {
    isAnswering = false;
    onAnswer(undefined);
    files.fail(new TswarmError("cancelled", "the client has not sent the files of the build"));
  };
  receive().then(stop, stop);
  if (signal.aborted) stop();
  signal.addEventListener("abort", stop, { once: true });

  const [asking, answers] = [new Mutex(), new Map<string, Promise<Buffer | undefined>>()];
  const ask = async (subject: NonNullable<BuildQuestion["subject"]>): Promise<Buffer | undefined> => {
    const key = `${subject.$case} ${subject.value}`;
    if (answers.size >= MAX_QUESTIONS && !answers.has(key))
      throw fieldError(
        "invalid",
        "dockerfile",
        "it has too many secrets, SSH agents and registries",
        `Use at most ${MAX_QUESTIONS}`,
      );
    const askNow = (): Promise<Buffer | undefined> | undefined => {
      if (!isAnswering) return undefined;
      return new Promise((resolve) => {
        onAnswer = resolve;
        send({ $case: "question", value: { subject } });
      });
    };
    const answer = await answers.getOrInsertComputed(key, () => asking.run(askNow));
    signal.throwIfAborted();
    return answer;
  };

  const messages = files[Symbol.asyncIterator]();
  const next = async (): Promise<FileList | Uint8Array> => (await messages.next()).value;
  const unexpected = (): Error => new TswarmError("invalid", "the client has sent files that were not requested");

  return {
    /** This and the following return undefined if the client has none. */
    secret: async (id: string): Promise<Buffer | undefined> =>
      ownValue(start.secrets, id) ?? ask({ $case: "secret", value: id }),
    registryAuth: async (registry: string): Promise<Buffer | undefined> =>
      start.registryAuth.find((item) => item.registry === registry)?.data ??
      ask({ $case: "registry", value: registry }),
    /** Listens at `path` for an agent of the client. */
    sshSocket: async (id: string, path: string): Promise<Disposable | undefined> =>
      start.sshAgents.includes(id) || (await ask({ $case: "sshAgent", value: id })) ? ssh.listen(id, path) : undefined,
    /** Call this and `contents` in turn, for one folder at a time. */
    async *list(name: string, paths: readonly string[]): AsyncGenerator<FileList["entries"]> {
      send({ $case: "folder", value: { name, paths: [...paths] } });
      for (let isLast = false; !isLast;) {
        const message = await next();
        if (message instanceof Uint8Array) throw unexpected();
        yield message.entries;
        isLast = message.isLast;
      }
    },
    /** Returns the bytes of these entries of the last list, one after the other. The caller knows where they end. */
    contents(indexes: readonly number[]): AsyncIterable<Uint8Array> {
      send({ $case: "wanted", value: { indexes: [...indexes] } });
      return (async function* () {
        for (;;) {
          const message = await next();
          if (!(message instanceof Uint8Array)) throw unexpected();
          yield message;
        }
      })();
    },
  };
};

export type BuildClient = ReturnType<typeof followClient>;
