import type { Outbox } from "#base/flow-control/outbox.ts";
import type { ManagerMessage } from "#proto/gen/dispatcher.ts";

/** The connection of an agent. A node has at most one that has not ended. */
export type Session = {
  readonly id: string;
  readonly nodeId: string;
  /** "host:port" from which the agent connected. */
  readonly address: string;
  readonly out: Outbox<ManagerMessage>;
  readonly ended: boolean;
  /** The agent gets the error, and opens a new session. */
  end(error: unknown): void;
  /** Must be called after a large message was queued. */
  endIfUnread(): void;
};
