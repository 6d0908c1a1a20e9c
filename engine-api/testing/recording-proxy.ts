// A proxy between Unix sockets that records what clients and the server send. It passes on the bytes unchanged, so hijacked and
// half-closed connections work as without it. It has its own thread, because tests wait for clients synchronously.
import { once } from "node:events";
import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Worker } from "node:worker_threads";
import { type Exchange, exchangesOf } from "./http-exchanges.ts";

export type RecordingProxy = {
  /** The path to which clients connect. */
  readonly socket: string;
  /** The requests that have got an answer so far. */
  exchanges(): Exchange[];
  close(): Promise<void>;
};

/** Starts a proxy for the socket `target`. */
export const startRecordingProxy = async (target: string): Promise<RecordingProxy> => {
  const folder = mkdtempSync(join(tmpdir(), "tswarm-recording-"));
  const socket = join(folder, "proxy.sock");
  const worker = new Worker(join(import.meta.dirname, "recording-worker.ts"), {
    workerData: { socket, target, folder },
  });
  await once(worker, "message");
  const read = (name: string): Buffer => readFileSync(join(folder, name));
  return {
    socket,
    exchanges: () =>
      readdirSync(folder)
        .filter((name) => name.endsWith(".received"))
        .flatMap((name) => exchangesOf(read(name.replace(".received", ".sent")), read(name))),
    async close() {
      await worker.terminate();
      rmSync(folder, { recursive: true });
    },
  };
};
