import { parseArgs } from "node:util";

export type ManagerConfig = {
  /** Folder with the raft log, snapshots and the bootstrap file. */
  readonly dataDir: string;
  /** Folder with the node's key and certificates. */
  readonly identityDir: string;
  /** Path of the Unix socket for the local agent. */
  readonly socket: string;
  /** Path of the agent's own socket. */
  readonly agentSocket: string;
  /** host:port to listen on for other nodes. */
  readonly listen: string;
  /** host:port under which other nodes reach this manager. */
  readonly advertise: string;
  /**
   * host:port of managers of the cluster to join. Empty for the first manager, which initialises a cluster from the
   * bootstrap file.
   */
  readonly join: readonly string[];
  /** The node's files don't exist until the agent reports them on the pipe. */
  readonly isEarly: boolean;
  readonly logLevel: "debug" | "info" | "warn" | "error";
};

/** Throws if an argument is missing or unknown. */
export const parseManagerConfig = (argv: readonly string[]): ManagerConfig => {
  const { values } = parseArgs({
    args: [...argv],
    options: {
      "data-dir": { type: "string" },
      "identity-dir": { type: "string" },
      socket: { type: "string" },
      "agent-socket": { type: "string" },
      listen: { type: "string" },
      advertise: { type: "string" },
      join: { type: "string", default: "" },
      early: { type: "boolean", default: false },
      "log-level": { type: "string", default: "info" },
    },
  });
  const need = (name: "data-dir" | "identity-dir" | "agent-socket" | "socket" | "listen" | "advertise"): string => {
    const value = values[name];
    if (value === undefined) throw new Error(`--${name} is missing`);
    return value;
  };
  return {
    dataDir: need("data-dir"),
    identityDir: need("identity-dir"),
    socket: need("socket"),
    agentSocket: need("agent-socket"),
    listen: need("listen"),
    advertise: need("advertise"),
    join: values.join.split(",").filter((a) => a !== ""),
    isEarly: values.early,
    logLevel: values["log-level"] as ManagerConfig["logLevel"],
  };
};
