// What a run with operators leaves behind. It is plain data, so the rules are pure. All times are Unix times in ms.

/** The life of a container, as it has noted it itself. */
export type Container = {
  readonly service: string;
  /** The number of the replica, or the node for a global service. */
  readonly slot: string;
  readonly taskId: string;
  readonly node: string;
  /** Empty if it has none. So is the password. */
  readonly release: string;
  readonly password: string;
  readonly startedAt: number;
  /** The time of its last note. A container that runs makes one every second. */
  readonly lastSeenAt: number;
  /** Whether it has ended because of SIGTERM. */
  readonly wasStopped: boolean;
  readonly mounts: readonly Mount[];
};

export type Mount = {
  readonly volume: string;
  /** The mark that was in the volume at the container's start. Empty if there was none. */
  readonly found: string;
  /** The mark that the container gave an empty volume. */
  readonly marked?: string;
  /** The records that it has appended without an error. */
  readonly records: readonly string[];
};

/** A volume's folder on a node at the end of the run. */
export type VolumeFolder = {
  readonly node: string;
  readonly volume: string;
  readonly mark: string;
  readonly records: readonly string[];
};

/** A command line, and what it asks for. */
export type Request = {
  /** The arguments of tsctl. They contain no spaces. */
  readonly line: string;
  readonly stdin?: string;
  /** These services are to run this release. */
  readonly releases?: { readonly release: string; readonly replicas: Readonly<Record<string, number>> };
  /** The new value of the secret. */
  readonly password?: string;
  readonly drains?: string;
  readonly activates?: string;
  /** It repeats a deployment that has failed, and every cause of a failure is gone. */
  readonly repairs?: boolean;
};

export type Command = Request & {
  readonly startedAt: number;
  readonly endedAt: number;
  readonly code: number;
  readonly out: string;
  readonly err: string;
};

/** A task that should run and has no node. */
export type Unplaced = { readonly id: string; readonly service: string; readonly slot: string; readonly error: string };

/** Plain fields of the cluster's state. They were read between `startedAt` and `endedAt`. */
export type Sample = {
  readonly startedAt: number;
  readonly endedAt: number;
  /** The nodes that are not connected to the manager. */
  readonly silent: readonly string[];
  /** The nodes that are connected and not drained. */
  readonly active: readonly string[];
  readonly degraded: readonly string[];
  readonly unplaced: readonly Unplaced[];
  /** The services that wait for others. */
  readonly waiting: readonly string[];
  /** The services that have no `allow_from`. */
  readonly open: readonly string[];
  /** Those that have one. */
  readonly closed: readonly string[];
};

export type Evidence = {
  /** In the order of their start. So are the commands and the samples. */
  readonly containers: readonly Container[];
  readonly commands: readonly Command[];
  readonly samples: readonly Sample[];
  readonly folders: readonly VolumeFolder[];
  /** When the manager has created each task, by its id. Lacks tasks that came and went between two samples. */
  readonly createdAt: Readonly<Record<string, number>>;
};
