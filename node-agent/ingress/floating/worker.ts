// The thread that holds floating addresses. The agent's main thread can be busy for longer than a lease lasts.
import { setPriority } from "node:os";
import { isDeepStrictEqual } from "node:util";
import { parentPort } from "node:worker_threads";
import { succeeds } from "#base/attempt.ts";
import type { Identity } from "#proto/rpc/security.ts";
import { type Contender, startContender } from "./contender.ts";
import type { Placement } from "./placement.ts";

/** The thread gets this after each change, and null when it should end. It sends `Report`s. */
export type Candidacy = {
  readonly identity: Identity;
  readonly managers: readonly string[];
  readonly placements: readonly Placement[];
  readonly hasHook: boolean;
};

/** The nice value of managers. On Linux it applies only to the calling thread. Without the right to set it, leases work too. */
const PRIORITY = -10;
succeeds(() => setPriority(PRIORITY));

const contenders = new Map<string, Contender>();
let identity: Identity;
let hasHook = false;

const stopAllBut = async (kept: readonly Placement[]): Promise<void> => {
  const ended = [...contenders.values()].filter(
    ({ placement }) => !kept.some((each) => isDeepStrictEqual(each, placement)),
  );
  for (const { placement } of ended) contenders.delete(placement.address);
  await Promise.all(ended.map((contender) => contender.stop()));
};

const start = (placement: Placement): Contender =>
  startContender(
    placement,
    () => identity,
    () => hasHook,
    (report) => parentPort!.postMessage(report),
  );

// After an uncaught error, sockets must be closed too: a callback of koffi in a thread that ends would end the process.
process.on("exit", () => void stopAllBut([]));

parentPort!.on("message", (candidacy: Candidacy | null) => {
  if (candidacy === null) {
    void stopAllBut([]).then(() => setTimeout(() => process.exit()));
    return;
  }
  ({ identity, hasHook } = candidacy);
  void stopAllBut(candidacy.placements);
  for (const placement of candidacy.placements) {
    const contender = contenders.get(placement.address) ?? start(placement);
    contenders.set(placement.address, contender);
    contender.setManagers(candidacy.managers);
  }
});
