// The thread of tsctl-thread.ts.
import { resolve } from "node:path";
import { type MessagePort, workerData } from "node:worker_threads";
import type { Request, Result } from "#test-cluster/harness/namespaces/tsctl-thread.ts";
import type { Cli, Output } from "#tsctl/cli.ts";
import { processCli } from "#tsctl/process.ts";
import { run } from "#tsctl/run.ts";

const { port, results }: { port: MessagePort; results: Int32Array } = workerData;
const ROOT = resolve(import.meta.dirname, "../../..");

/** By socket. Each keeps its connection, and connects again after it was lost. */
const clients = new Map<string, Cli>();

const outputTo = (chunks: Buffer[]): Output => ({
  write: (text) => void chunks.push(Buffer.from(text)),
  drained: async () => {},
  isTTY: false,
  hasColours: false,
  columns: Number.MAX_SAFE_INTEGER,
});

const execute = async ({ socket, args }: Request): Promise<Result> => {
  const client = clients.get(socket) ?? processCli(ROOT, () => ({ host: `unix:${socket}` }));
  clients.set(socket, client);
  const out: Buffer[] = [];
  const err: Buffer[] = [];
  let status = 0;
  const cli: Cli = {
    ...client,
    out: outputTo(out),
    err: outputTo(err),
    interrupt: () => new AbortController().signal,
    exit: (code) => {
      status = code;
    },
  };
  try {
    await run(args, () => cli);
  } catch (error) {
    cli.err.write(String((error as Error).stack));
    status = 1;
  }
  return { status, stdout: Buffer.concat(out).toString(), stderr: Buffer.concat(err).toString() };
};

port.on("message", async (request: Request) => {
  port.postMessage(await execute(request));
  Atomics.add(results, 0, 1);
  Atomics.notify(results, 0);
});
