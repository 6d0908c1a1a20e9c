// The thread that changes the kernel. Deleting a link, for example, blocks for milliseconds in a system call, which
// must not stall the agent's event loop. The thread handles one request at a time, in order. In between it watches the
// kernel and reports changes by others.
//
// An unexpected error ends the thread, because its model of the kernel may be wrong. The next thread reads the state
// again.
//
// The thread also ends the process if the main thread hangs, for example in a system call that waits for a network
// filesystem whose server is down. No other thread runs all the time, and one just for this would need more memory.

import { readFileSync, writeSync } from "node:fs";
import { flushCompileCache } from "node:module";
import { parentPort, workerData } from "node:worker_threads";
import { TswarmError } from "#base/errors.ts";
import { collectStartGarbage } from "#base/node/start-garbage.ts";
import { jsonLogger, realClock } from "#base/node/system.ts";
import { mainThreadTimes } from "#base/node/thread-times.ts";
import { type Condition, startWatchdog } from "#base/watchdog.ts";
import type { EspSocket } from "#net/exec/esp-ports.ts";
import { type FaultError, FaultWriter, type WantedFaults } from "#net/exec/fault-writer.ts";
import type { KernelPlace } from "#net/exec/kernel.ts";
import { type ApplyReport, type InspectReport, Reconciler } from "#net/exec/reconciler.ts";
import { runNft } from "#net/kernel/nft.ts";
import type { HostNetworks } from "#net/model/host-networks.ts";
import type { EspPort } from "#net/model/host-state.ts";

/** How often the main thread is asked for a sign of life. */
const CHECK_MS = 5_000;

export type WorkerData = { readonly place: KernelPlace; readonly espSockets: EspSocket[] | undefined };

export type WorkerRequest =
  | { readonly kind: "apply"; readonly desired: HostNetworks }
  /** `namespaces`: those to read again. Default: all. */
  | { readonly kind: "repair"; readonly desired: HostNetworks; readonly namespaces?: ReadonlySet<string> }
  | { readonly kind: "inspect"; readonly desired: HostNetworks; readonly withNotices: boolean }
  | { readonly kind: "faults"; readonly wanted: WantedFaults; readonly rewrite: boolean }
  | { readonly kind: "nft"; readonly netnsPath: string | null; readonly commands: string }
  | { readonly kind: "teardown" }
  /** The answer to "check". */
  | { readonly kind: "alive" }
  /** Ends the thread, which closes its files. They would stay open if the thread was terminated. */
  | { readonly kind: "end" };

export type NftFailure = Pick<TswarmError, "code" | "message"> | undefined;

type Report = ApplyReport | InspectReport | FaultError[] | NftFailure;

export type WorkerMessage =
  | { readonly kind: "done"; readonly report: Report }
  | { readonly kind: "disturbed"; readonly namespaces: readonly string[] }
  | { readonly kind: "worn-key" }
  | { readonly kind: "keep-esp"; readonly socket: EspSocket }
  | { readonly kind: "release-esp"; readonly port: EspPort }
  /** Asks the main thread for a sign of life. */
  | { readonly kind: "check" };

const send = (message: WorkerMessage): void => parentPort!.postMessage(message);

const { place, espSockets } = workerData as WorkerData;

const reconciler = new Reconciler(place, {
  espCopies: espSockets && {
    list: () => espSockets,
    keep: (socket) => send({ kind: "keep-esp", socket }),
    release: (port) => send({ kind: "release-esp", port }),
  },
  onDisturbed: (namespaces) => send({ kind: "disturbed", namespaces }),
  onWornKey: () => send({ kind: "worn-key" }),
});

const faults = new FaultWriter(place);

// This must run before base/linux/descriptors.ts closes the thread's remaining descriptors, because closing a session opens
// new ones.
process.prependOnceListener("exit", () => reconciler.close());

/** The standard streams of a worker depend on the main thread, so this writes to the file descriptor. */
const logger = jsonLogger((line) => writeSync(2, line), "info", { process: "agent" });

const onCondition = (condition: Condition): void => {
  try {
    // The kernel function in which the main thread waits.
    const waitsIn = readFileSync("/proc/self/wchan", "latin1");
    if (condition === "works") logger.info("main thread responds again");
    else if (condition === "silent") logger.warn("main thread does not respond", { waitsIn });
    else logger.error("main thread hangs, ending the process", { waitsIn });
  } catch {
    // There is no free file descriptor, or nobody reads the log.
  }
  if (condition === "hangs") process.kill(process.pid, "SIGKILL");
};

const watchdog = startWatchdog(realClock, () => mainThreadTimes(process.pid), onCondition);
setInterval(() => send({ kind: "check" }), CHECK_MS);

/** These commands don't touch the reconciler's objects, so their failure need not end the thread. */
const tryNft = (netnsPath: string | null, commands: string): NftFailure => {
  try {
    runNft(netnsPath, commands);
    return undefined;
  } catch (error) {
    const { code, message } = TswarmError.from(error);
    return { code, message };
  }
};

const answer = (request: Exclude<WorkerRequest, { kind: "end" | "alive" }>): Report => {
  switch (request.kind) {
    case "apply":
      return reconciler.apply(request.desired);
    case "repair":
      return reconciler.repair(request.desired, request.namespaces);
    case "inspect":
      return reconciler.inspect(request.desired, request.withNotices);
    case "faults":
      return faults.write(request.wanted, request.rewrite);
    case "nft":
      return tryNft(request.netnsPath, request.commands);
    case "teardown":
      return reconciler.teardown();
  }
};

parentPort!.on("message", (request: WorkerRequest) => {
  if (request.kind === "end") process.exit();
  if (request.kind === "alive") watchdog.alive();
  else send({ kind: "done", report: answer(request) });
});
flushCompileCache();
collectStartGarbage(realClock);
