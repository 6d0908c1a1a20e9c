// The services of a manager as users get them.

import type { Clock } from "#base/clock.ts";
import type { Logger } from "#base/log.ts";
import { callInProcess } from "#control-plane/api/control/in-process.ts";
import type { ReplicatedState } from "#control-plane/store/replicated-state.ts";
import { ControlDefinition, type Event } from "#proto/gen/control.ts";
import { NodeLocalDefinition } from "#proto/gen/node.ts";
import { QuorumDefinition } from "#proto/gen/quorum.ts";
import { createClient } from "#proto/rpc/client.ts";
import type { FindServer, Handlers, UserAccess } from "#proto/rpc/server.ts";
import { createAudit } from "./audit.ts";
import type { TokenCheck } from "./authenticate.ts";
import { createGate } from "./gate.ts";
import { CONTROL_METHODS, NODE_METHODS, QUORUM_METHODS } from "./methods.ts";
import { awaitOwnTags, type OwnAgent } from "./own-tags.ts";

export type UserServices = { readonly [Service in "control" | "quorum" | "node"]: UserAccess } & {
  /** For the calls of Control that users make on this manager. */
  readonly toLeader: FindServer;
};

export type UserServiceOptions = OwnAgent & {
  readonly replicated: Pick<ReplicatedState, "state" | "barrier">;
  readonly control: Handlers<ControlDefinition>;
  readonly quorum: Handlers<QuorumDefinition>;
  readonly connections: TokenCheck;
  readonly toLeader?: FindServer;
  readonly clock: Clock;
  readonly logger: Logger;
};

const RECORD_MS = 10_000;

export const createUserServices = (options: UserServiceOptions): UserServices => {
  const { replicated, control, quorum, node, connections, toLeader, clock, logger } = options;
  const record = async (event: Event): Promise<unknown> => {
    const leader = await toLeader?.("recordEvent");
    const client = leader ? createClient(ControlDefinition, leader) : callInProcess(control);
    return client.recordEvent(event, { deadlineMs: RECORD_MS });
  };
  const gate = createGate({
    replicated,
    clock,
    connections,
    audit: createAudit(replicated.state, record, clock, logger),
  });
  return {
    control: gate(ControlDefinition, control, CONTROL_METHODS, () => true),
    // This is how users learn that there is no leader.
    quorum: gate(QuorumDefinition, quorum, QUORUM_METHODS, (method) => method !== "status"),
    node: gate(NodeLocalDefinition, node, NODE_METHODS, () => true),
    async toLeader(method) {
      // First wait for an election, because the agent needs a leader too.
      const leader = await toLeader?.(method);
      await awaitOwnTags(method, options);
      return leader;
    },
  };
};
