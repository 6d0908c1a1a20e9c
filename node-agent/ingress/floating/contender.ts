// Competes for one floating address: connects its candidate with the managers and with the kernel.
import { isDeepStrictEqual } from "node:util";
import { TswarmError } from "#base/errors.ts";
import { realClock as clock, systemRandom as random } from "#base/node/system.ts";
import type { Identity } from "#proto/rpc/security.ts";
import { Candidate } from "./candidate.ts";
import { type HoldStatus, holdAddress } from "./hold.ts";
import { type ManagerStream, openManagerStream } from "./manager-stream.ts";
import type { Placement } from "./placement.ts";

/** After the kernel has refused the address, other nodes get their turn. */
const ERROR_PAUSE_MS = 5_000;
/** Lost contact is judged this often, so that a restart of a manager rarely changes the description of all nodes. */
const CONTACT_MS = 5_000;

/** `reason`: why the address was given up. */
export type Report = HoldStatus & { readonly address: string; readonly reason: string };

export type Contender = {
  readonly placement: Placement;
  setManagers(managers: readonly string[]): void;
  /** Removes the address at once. Resolves when the managers know, or can't be told. */
  stop(): Promise<void>;
};

export const startContender = (
  placement: Placement,
  identity: () => Identity,
  hasHook: () => boolean,
  onReport: (report: Report) => void,
): Contender => {
  const { address } = placement;
  const streams = new Map<string, ManagerStream>();
  let endHold: (() => void) | undefined;
  let reported: HoldStatus = { isHeld: false, problem: "" };
  let kernelError = "";

  const report = (status: HoldStatus, reason = ""): void => {
    if (status.isHeld) kernelError = "";
    if (!isDeepStrictEqual(status, reported)) onReport({ ...status, address, reason });
    reported = status;
  };

  const onError = (error: unknown): void => {
    kernelError = TswarmError.from(error).message;
    candidate.pause(ERROR_PAUSE_MS, kernelError);
  };

  const candidate: Candidate = new Candidate({
    address,
    clock,
    random,
    broadcast(request) {
      for (const stream of streams.values()) stream.send(request);
    },
    onAcquired() {
      const hasLease = (): boolean => candidate.hasLease();
      try {
        endHold = holdAddress({ netnsPath: null, placement, clock, hasLease, hasHook, onStatus: report, onError });
      } catch (error) {
        onError(error);
      }
    },
    onLost(reason) {
      try {
        endHold?.();
      } catch (error) {
        // The address expires by itself, and the next holder's probes wait for that.
        kernelError = TswarmError.from(error).message;
      }
      endHold = undefined;
      report({ isHeld: false, problem: kernelError }, reason);
    },
  });

  const contactProblem = (): string => {
    const errors = [...streams].flatMap(([manager, stream]) => (stream.error() ? `${manager}: ${stream.error()}` : []));
    return 2 * errors.length < streams.size ? "" : `it reaches no majority of the managers (${errors.join("; ")})`;
  };
  const contactTimer = setInterval(() => {
    if (endHold === undefined) report({ isHeld: false, problem: contactProblem() || kernelError });
  }, CONTACT_MS);

  return {
    placement,
    setManagers(managers) {
      for (const [manager, stream] of streams) {
        if (managers.includes(manager)) continue;
        streams.delete(manager);
        void stream.close();
      }
      for (const manager of managers) {
        if (streams.has(manager)) continue;
        const stream = openManagerStream({
          manager,
          address,
          clock,
          identity,
          onAnswer: (answer) => candidate.receive(manager, answer),
          onEnded: () => candidate.disconnected(manager),
        });
        streams.set(manager, stream);
      }
    },
    async stop() {
      clearInterval(contactTimer);
      candidate.stop("this node is no longer a candidate");
      report({ isHeld: false, problem: "" });
      await Promise.all(streams.values().map((stream) => stream.close()));
    },
  };
};
