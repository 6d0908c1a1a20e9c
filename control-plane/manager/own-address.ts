// Announces a new address of this manager to the quorum. Until the quorum knows the address, the other managers send
// everything to the old one, so this manager doesn't learn who leads. It therefore calls all of them; followers forward
// the call to the leader.
import type { Client } from "@grpc/grpc-js";
import type { Clock } from "#base/clock.ts";
import type { Logger } from "#base/log.ts";
import type { ReplicatedLog } from "#control-plane/store/log/log.ts";
import { ControlDefinition } from "#proto/gen/control.ts";
import { createClient } from "#proto/rpc/client.ts";

const RETRY_MS = 1_000;
const ANSWER_MS = 5_000;

export type OwnAddress = {
  readonly log: Pick<ReplicatedLog, "status" | "addMember">;
  /** host:port */
  readonly advertise: string;
  readonly dial: (address: string) => Client;
  readonly clock: Clock;
  readonly logger: Logger;
};

/** Announces the address until the quorum has it. Returns a function that stops this. */
export const announceAddress = ({ log, advertise, dial, clock, logger }: OwnAddress): (() => void) => {
  let stopped = false;
  let cancel = () => {};

  const announce = async (): Promise<void> => {
    const { raftId, isLeader, members } = log.status();
    const own = members.find((m) => m.raftId === raftId);
    // The log has not been read yet.
    if (members.length === 0) cancel = clock.after(RETRY_MS, () => void announce());
    if (own === undefined || own.addr === advertise) return;
    try {
      logger.info("address of this manager changed", { from: own.addr, to: advertise });
      if (isLeader) await log.addMember(own.nodeId, advertise);
      else
        await Promise.any(
          members
            .filter((m) => m !== own)
            .map((m) =>
              createClient(ControlDefinition, dial(m.addr)).moveManager({ addr: advertise }, { deadlineMs: ANSWER_MS }),
            ),
        );
    } catch (error) {
      logger.warn("failed to announce the new address to the other managers, retrying", { error });
    }
    // Check again even after a success: it is done only when this manager's own log shows the new address.
    if (!stopped) cancel = clock.after(RETRY_MS, () => void announce());
  };

  void announce();
  return () => {
    stopped = true;
    cancel();
  };
};
