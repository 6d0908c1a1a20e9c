// Runs commands of tsctl in a thread of this process, over one gRPC connection for each node. A poll then costs a call,
// and not the start of a process. The caller blocks, as it does for a process.
import { MessageChannel, receiveMessageOnPort, Worker } from "node:worker_threads";

export type Request = { readonly socket: string; readonly args: readonly string[] };
export type Result = { readonly status: number; readonly stdout: string; readonly stderr: string };

const startThread = () => {
  const { port1: port, port2 } = new MessageChannel();
  /** The number of results that the thread has sent. */
  const results = new Int32Array(new SharedArrayBuffer(4));
  const worker = new Worker(new URL("./tsctl-worker.ts", import.meta.url), {
    workerData: { port: port2, results },
    transferList: [port2],
  });
  worker.unref();
  return { worker, port, results };
};

let thread: ReturnType<typeof startThread> | undefined;

/** Returns the output. A command that fails throws an error with the fields of `Result`, like `execFileSync`. */
export const runInThread = (request: Request, timeoutMs: number): string => {
  thread ??= startThread();
  const { worker, port, results } = thread;
  const command = `tsctl ${request.args.join(" ")}`;
  const before = Atomics.load(results, 0);
  port.postMessage(request);
  // The notification of the previous result can come late.
  while (Atomics.load(results, 0) === before)
    if (Atomics.wait(results, 0, before, timeoutMs) === "timed-out") {
      thread = undefined;
      void worker.terminate();
      throw new Error(`${command} did not end within ${timeoutMs} ms`);
    }
  const result: Result = receiveMessageOnPort(port)!.message;
  if (result.status !== 0) throw Object.assign(new Error(`Command failed: ${command}\n${result.stderr}`), result);
  return result.stdout;
};
