// Calls of functions in a worker thread that exists only while it is needed. Work there does not block the event loop, and
// the memory of its modules is returned when it ends.
import { parentPort, Worker } from "node:worker_threads";
import { TswarmError } from "#base/errors.ts";

/** Arguments and results must be plain data: they are copied between the threads. */
type Functions = Readonly<Record<string, (...args: never[]) => Promise<unknown>>>;

type Call = { readonly id: number; readonly name: string; readonly args: never[] };
/** Errors are sent as plain fields, because messages between threads drop their class and properties. */
type Failure = Pick<TswarmError, "code" | "message" | "issues" | "info">;
type Answer = { readonly id: number; readonly value?: unknown; readonly failure?: Failure };

/** Answers the calls of `createThread`. The module of the thread must call it. */
export const serveCalls = (
  functions: Functions,
  toError: (thrown: unknown) => TswarmError = TswarmError.from,
): void => {
  const answer = async ({ id, name, args }: Call): Promise<Answer> => {
    try {
      return { id, value: await functions[name]!(...args) };
    } catch (thrown) {
      const { code, message, issues, info } = toError(thrown);
      return { id, failure: { code, message, issues, info } };
    }
  };
  parentPort!.on("message", async (call: Call) => parentPort!.postMessage(await answer(call)));
};

export type Thread<F extends Functions> = {
  /** Returns a function that calls the one with this name. If the thread fails, its calls reject with `internal`. */
  bind<Name extends keyof F & string>(name: Name): F[Name];
  /** Ends the thread now. Another call starts a new one. */
  end(): Promise<void>;
};

/** Starting a thread takes up to some tenths of a second, so it waits this long for another call. */
const IDLE_MS = 2_000;

/**
 * The thread starts with the first call, and ends when it is idle. Only calls in progress keep the process alive.
 * @param module the URL of its module
 * @param subject what it works on, for errors
 */
export const createThread = <F extends Functions>(module: string, subject: string): Thread<F> => {
  type Running = { readonly worker: Worker; readonly calls: Map<number, PromiseWithResolvers<unknown>> };
  let running: Running | undefined;
  let idle: NodeJS.Timeout | undefined;
  let lastId = 0;

  const end = async (): Promise<void> => {
    clearTimeout(idle);
    const ending = running;
    running = undefined;
    await ending?.worker.terminate();
  };

  const start = (): Running => {
    const worker = new Worker(new URL(module));
    const calls: Running["calls"] = new Map();
    const fail = (why: string, cause?: unknown): void => {
      if (running?.worker === worker) running = undefined;
      const error = new TswarmError("internal", `the thread for ${subject} has failed: ${why}`, { cause });
      for (const { reject } of calls.values()) reject(error);
    };
    worker.on("error", (error: Error) => fail(error.message, error));
    worker.on("exit", (code) => fail(`exit code ${code}`));
    worker.on("message", ({ id, value, failure }: Answer) => {
      const { resolve, reject } = calls.get(id)!;
      calls.delete(id);
      if (failure === undefined) resolve(value);
      else reject(new TswarmError(failure.code, failure.message, failure));
      if (calls.size > 0 || running?.worker !== worker) return;
      worker.unref();
      idle = setTimeout(() => void end(), IDLE_MS).unref();
    });
    return { worker, calls };
  };

  const call = async (name: string, args: never[]): Promise<unknown> => {
    clearTimeout(idle);
    running ??= start();
    const id = ++lastId;
    running.worker.postMessage({ id, name, args } satisfies Call);
    running.worker.ref();
    const answer = Promise.withResolvers<unknown>();
    running.calls.set(id, answer);
    return answer.promise;
  };

  return { bind: (name) => ((...args) => call(name, args)) as F[typeof name], end };
};
