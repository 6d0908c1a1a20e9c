import type { Client } from "@grpc/grpc-js";
import type { Clock } from "#base/clock.ts";
import type { Logger } from "#base/log.ts";
import type { Random } from "#base/random.ts";
import type { ManagerCheck } from "#node-agent/cluster/session/manager-version.ts";
import type { Witness } from "#node-agent/cluster/session/witness.ts";
import type {
  Assignments,
  ManagerList,
  SessionAccepted,
  StreamRequest,
  TaskStatusUpdate,
} from "#proto/gen/dispatcher.ts";
import type { NodeDescription } from "#proto/gen/types.ts";

export type SessionOptions = {
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  /** The advertised address of this node, without a port. */
  readonly addr: string;
  /** Returns the id of the last session that a leader has accepted from this process. */
  readonly formerSessionId?: () => string | undefined;
  /** Returns the managers that are known now, as "host:port". */
  readonly managers: () => readonly string[];
  /** Calls `onConnected` when the TCP connection is established. */
  readonly dial: (address: string, onConnected: () => void) => Client;
  /** Runs before each attempt to open a session, and can refuse it. */
  readonly checkManager?: ManagerCheck;
  readonly description: () => Promise<NodeDescription>;
  /** Returns the statuses of all tasks, with which a new session begins. */
  readonly statuses: () => TaskStatusUpdate[];
  /** Without it, the node watches no hosts for the leader. */
  readonly witness?: Witness | undefined;
  readonly onAccepted: (accepted: SessionAccepted) => void;
  /** Call `applied` when the assignments are in effect on this node. This also acknowledges all earlier assignments. */
  readonly onAssignments: (assignments: Assignments, applied: () => void) => void;
  readonly onManagers: (list: ManagerList) => void;
  /** The manager asks the agent to open a stream to it on `channel`. */
  readonly onStream: (request: StreamRequest, channel: Client, sessionEnded: AbortSignal) => void;
  /** The leader has refused a session, because another host with this identity is the node. */
  readonly onCopy?: () => void;
  /** This node was removed from the cluster. The session is over. */
  readonly onRemoved: (reason: string) => void;
};
