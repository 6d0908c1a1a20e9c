// The agent's interface to the networking of this host. The agent passes the desired state and gets a report of what
// was done. Requests run one at a time in a worker thread. While one runs, later ones wait and are merged into one with
// the latest desired state.
//
// The worker ends on any unexpected error. The supervisor then starts a new one, which reads the kernel's state again
// and repeats the interrupted request. A request fails after several workers have ended while it was running or
// waiting. A worker that does not answer is ended too. Where that is impossible, because the thread hangs in a system
// call, the whole process has to end. The worker in turn ends the process if the main thread hangs.

import { Worker } from "node:worker_threads";
import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import type { Supervised, Supervisor } from "#base/supervisor.ts";
import type { EspCopies } from "#net/exec/esp-ports.ts";
import type { FaultError, WantedFaults } from "#net/exec/fault-writer.ts";
import { type KernelPlace, netnsPathOf } from "#net/exec/kernel.ts";
import type { ApplyReport, InspectReport } from "#net/exec/reconciler.ts";
import type { NftFailure, WorkerData, WorkerMessage, WorkerRequest } from "#net/exec/worker.ts";
import type { HostNetworks } from "#net/model/host-networks.ts";

export type { ApplyError, ApplyReport, InspectReport } from "#net/exec/reconciler.ts";

const WORKER = new URL(import.meta.resolve("#net/exec/worker.ts"));
/** A request fails when this many workers have ended while it was running or waiting. */
const WORKERS_PER_REQUEST = 3;
/** Far longer than the largest request takes on a busy machine. */
export const ANSWER_LIMIT_MS = 120_000;
/** A thread that runs JavaScript ends within milliseconds. */
export const END_LIMIT_MS = 10_000;

type ChangeRequest = Exclude<WorkerRequest, { kind: "inspect" | "faults" | "nft" | "alive" | "end" }>;
type Change = {
  readonly kind: "change";
  request: ChangeRequest;
  readonly done: PromiseWithResolvers<ApplyReport>;
  interruptions: number;
};
/** A request that is not merged with others. */
type Call = {
  readonly kind: "call";
  readonly request: WorkerRequest;
  readonly done: PromiseWithResolvers<unknown>;
  interruptions: number;
};

export type HostNetworkingOptions = {
  readonly supervisor: Supervisor;
  readonly clock: Clock;
  readonly espCopies?: EspCopies | undefined;
  /**
   * Called when the worker hangs in a system call. It can't be ended, and a second one must not change the kernel
   * beside it, so the process has to end. `process.exit` is not enough: it waits for all threads.
   */
  readonly onStuck: (error: TswarmError) => void;
  /** Called when others have changed objects of ours in these namespaces ("" is the host's). */
  readonly onDisturbed?: (namespaces: readonly string[]) => void;
  /** Called when a key for encrypted overlays should be replaced, because it was used for so many packets. */
  readonly onWornKey?: () => void;
  /**
   * Called when a new worker has replaced one that ended. Changes in between went unnoticed, and requests may have
   * failed.
   */
  readonly onRestarted?: () => void;
};

/** Applies desired states to the host's kernel, in a supervised worker thread. */
export class HostNetworking {
  readonly #place: KernelPlace;
  readonly #options: HostNetworkingOptions;
  readonly #supervised: Supervised;
  /** Undefined between two workers. */
  #worker: Worker | undefined;
  #running: Change | Call | undefined;
  /** Ends the time limit of the running request. */
  #cancelLimit = (): void => {};
  /** Ends the present worker, which has not answered in time. */
  #endSilentWorker = (): void => {};
  #next: Change | undefined;
  #calls: Call[] = [];
  #stopped: TswarmError | undefined;

  constructor(place: KernelPlace, options: HostNetworkingOptions) {
    this.#place = place;
    this.#options = options;
    let isFirst = true;
    this.#supervised = options.supervisor.keep("networking", async (signal) => {
      const ended = this.#runWorker(signal);
      if (!isFirst) options.onRestarted?.();
      isFirst = false;
      await ended;
    });
  }

  /** The path of the namespace with that name, for a container runtime to join. The namespace need not exist yet. */
  netnsPath(name: string): string {
    return netnsPathOf(this.#place.runDir, name);
  }

  /** Resolves when this or a later desired state has been applied. The report lists objects that failed. */
  apply(desired: HostNetworks): Promise<ApplyReport> {
    return this.#enqueue({ kind: "apply", desired });
  }

  /**
   * Like `apply`, but reads the state of these namespaces again first (default: all), and so repairs what others
   * changed.
   */
  repair(desired: HostNetworks, namespaces?: ReadonlySet<string>): Promise<ApplyReport> {
    return this.#enqueue({ kind: "repair", desired, ...(namespaces && { namespaces }) });
  }

  /** Reads the kernel's whole state and reports how it differs from the desired one. Changes nothing. */
  inspect(desired: HostNetworks, withNotices = false): Promise<InspectReport> {
    return this.#call({ kind: "inspect", desired, withNotices });
  }

  /** See `FaultWriter`. */
  writeFaults(wanted: WantedFaults, rewrite: boolean): Promise<FaultError[]> {
    return this.#call({ kind: "faults", wanted, rewrite });
  }

  /** Runs commands for tables that are not part of the desired state. libnftables would block the caller's thread. */
  async runNft(netnsPath: string | null, commands: string): Promise<void> {
    const failure = await this.#call<NftFailure>({ kind: "nft", netnsPath, commands });
    if (failure !== undefined) throw new TswarmError(failure.code, failure.message);
  }

  #call<Report>(request: WorkerRequest): Promise<Report> {
    if (this.#stopped !== undefined) return Promise.reject(this.#stopped);
    const done = Promise.withResolvers<unknown>();
    this.#calls.push({ kind: "call", request, done, interruptions: 0 });
    this.#proceed();
    return done.promise as Promise<Report>;
  }

  /** Removes all objects of ours from the kernel. */
  teardown(): Promise<ApplyReport> {
    return this.#enqueue({ kind: "teardown" });
  }

  /** Ends the worker. The networking of containers stays in place. */
  async stop(): Promise<void> {
    this.#stopped ??= new TswarmError("cancelled", "Networking was stopped.");
    await this.#supervised.stop();
    this.#interrupt(this.#stopped);
  }

  /** Starts a worker and passes it the waiting requests. Rejects when the thread has ended. */
  async #runWorker(signal: AbortSignal): Promise<never> {
    let failure = new TswarmError("internal", "the worker thread has ended");
    try {
      const { espCopies } = this.#options;
      const workerData: WorkerData = { place: this.#place, espSockets: espCopies?.list() };
      const worker = new Worker(WORKER, { workerData });
      const terminate = () => void worker.terminate();
      const end = () => {
        worker.postMessage({ kind: "end" } satisfies WorkerRequest);
        worker.once("exit", this.#options.clock.after(END_LIMIT_MS, terminate));
      };
      signal.addEventListener("abort", end);
      this.#endSilentWorker = () => {
        failure = new TswarmError("internal", `the worker thread has not answered for ${ANSWER_LIMIT_MS / 1_000} s`);
        const cancel = this.#options.clock.after(END_LIMIT_MS, () => this.#options.onStuck(failure));
        worker.once("exit", cancel);
        terminate();
      };
      const ended = new Promise<void>((resolve) => worker.once("exit", resolve));
      worker.on("error", (error) => {
        failure = TswarmError.from(error);
      });
      worker.on("message", (message: WorkerMessage) => {
        if (message.kind === "disturbed") this.#options.onDisturbed?.(message.namespaces);
        else if (message.kind === "worn-key") this.#options.onWornKey?.();
        else if (message.kind === "keep-esp") espCopies?.keep(message.socket);
        else if (message.kind === "release-esp") espCopies?.release(message.port);
        else if (message.kind === "check") worker.postMessage({ kind: "alive" } satisfies WorkerRequest);
        // The worker answers in the order it was asked.
        else this.#finish((batch) => batch.done.resolve(message.report as never));
      });
      this.#worker = worker;
      this.#proceed();
      await ended;
      signal.removeEventListener("abort", end);
    } catch (error) {
      failure = TswarmError.from(error);
    }
    this.#worker = undefined;
    this.#interrupt(failure);
    throw failure;
  }

  #enqueue(request: ChangeRequest): Promise<ApplyReport> {
    if (this.#stopped !== undefined) return Promise.reject(this.#stopped);
    if (this.#next === undefined)
      this.#next = { kind: "change", request, done: Promise.withResolvers(), interruptions: 0 };
    else this.#next.request = merged(this.#next.request, request);
    const { promise } = this.#next.done;
    this.#proceed();
    return promise;
  }

  /** Starts the next request if the worker is idle: faults and probes first, then changes, then inspections. */
  #proceed(): void {
    if (this.#running !== undefined || this.#worker === undefined) return;
    // New containers wait for their faults, so a stream of changes must not hold those back.
    const urgent = this.#calls.findIndex(({ request }) => request.kind === "faults" || request.kind === "nft");
    if (urgent >= 0) [this.#running] = this.#calls.splice(urgent, 1);
    else if (this.#next !== undefined) {
      this.#running = this.#next;
      this.#next = undefined;
    } else this.#running = this.#calls.shift();
    if (this.#running === undefined) return;
    this.#cancelLimit = this.#options.clock.after(ANSWER_LIMIT_MS, () => this.#endSilentWorker());
    this.#worker.postMessage(this.#running.request);
  }

  #finish(settle: (batch: Change | Call) => void): void {
    this.#cancelLimit();
    const finished = this.#running!;
    this.#running = undefined;
    this.#proceed();
    settle(finished);
  }

  /** Called when the worker has ended. Requests wait for the next worker, or fail if too many have ended meanwhile. */
  #interrupt(error: TswarmError): void {
    this.#cancelLimit();
    const batches = [this.#running, this.#next, ...this.#calls].filter((batch) => batch !== undefined);
    this.#running = this.#next = undefined;
    this.#calls = [];
    for (const batch of batches) {
      batch.interruptions++;
      if (this.#stopped !== undefined) batch.done.reject(this.#stopped);
      else if (batch.interruptions === WORKERS_PER_REQUEST) batch.done.reject(error);
      else if (batch.kind === "call") this.#calls.push(batch);
      else if (this.#next === undefined) this.#next = batch;
      else {
        this.#next.request = merged(this.#next.request, batch.request);
        batch.done.resolve(this.#next.done.promise);
      }
    }
  }
}

/** Merges two requests into one with the later desired state. It repairs all namespaces that either was to repair. */
const merged = (earlier: ChangeRequest, later: ChangeRequest): ChangeRequest => {
  if (earlier.kind !== "repair" || later.kind === "teardown") return later;
  const { desired } = later;
  const all = later.kind === "repair" && later.namespaces === undefined ? undefined : earlier.namespaces;
  if (all === undefined) return { kind: "repair", desired };
  return {
    kind: "repair",
    desired,
    namespaces: new Set([...all, ...((later.kind === "repair" && later.namespaces) || [])]),
  };
};
