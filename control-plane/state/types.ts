// The contract of the replicated state: tables of immutable objects, transactions over them, and events for every
// committed command. Objects are never changed in place: a writer puts a new object ({ ...old, field }).

import type { Event } from "#proto/gen/control.ts";
import type { Change, Command } from "#proto/gen/store.ts";
import type {
  AlertReceiver,
  AlertSilence,
  BackupSeries,
  Cluster,
  HostCertificate,
  ImageCopy,
  ImageTag,
  Lease,
  Network,
  Node,
  PortProtocol,
  Release,
  Revision,
  Service,
  SharedFile,
  Task,
  User,
  VolumeDeclaration,
  VolumeLoss,
  VolumeMove,
  VolumeRecord,
  VolumeRestore,
} from "#proto/gen/types.ts";
import type { Author } from "#proto/gen/user.ts";
import type { Checkpoint } from "./digest.ts";

/**
 * Table names with the types of their objects. The table `lease` has the quarantined addresses, `file` the secrets and
 * configs, `certificate` those that the cluster gets for the hosts of routes, `move` the moves of volumes.
 */
export type Tables = {
  node: Node;
  network: Network;
  service: Service;
  task: Task;
  cluster: Cluster;
  lease: Lease;
  file: SharedFile;
  certificate: HostCertificate;
  move: VolumeMove;
  backup: BackupSeries;
  restore: VolumeRestore;
  release: Release;
  revision: Revision;
  user: User;
  tag: ImageTag;
  copy: ImageCopy;
  declaration: VolumeDeclaration;
  volume: VolumeRecord;
  loss: VolumeLoss;
  receiver: AlertReceiver;
  silence: AlertSilence;
};
export type TableName = keyof Tables;
export type FileKind = "secret" | "config";

/** Some addresses of a network. Ranges with the same key must have the same addresses. */
export type AddressRange = { readonly key: string; readonly isInside: (address: string) => boolean };

export interface ReadTx {
  get<T extends TableName>(table: T, id: string): Tables[T] | undefined;
  all<T extends TableName>(table: T): IterableIterator<Tables[T]>;
  count(table: TableName): number;
  /** An initialised cluster has exactly one object in the table `cluster`. */
  cluster(): Cluster | undefined;
  /** For the service id "", the standalone containers. */
  tasksOfService(serviceId: string): readonly Task[];
  tasksOfNode(nodeId: string): readonly Task[];
  tasksOfNetwork(networkId: string): readonly Task[];
  servicesOfNetwork(networkId: string): readonly Service[];
  /** Also those that are being removed. */
  servicesOfStack(stack: string): readonly Service[];
  /** Newest first. */
  releasesOf(stack: string): readonly Release[];
  /** The releases that keep this version of a config. */
  releasesWithConfig(id: string): readonly Release[];
  /** The services whose spec pins addresses or a MAC on this network. */
  pinningServices(networkId: string): readonly Service[];
  /** The services whose present spec avoids the service with this name. */
  servicesAvoiding(name: string): readonly Service[];
  /** Those with `data.name`. The volumes of others have the service's own name. */
  servicesByDataName(name: string): readonly Service[];
  /** Those that write this volume of a bind mount. Without those that are being removed. */
  servicesAtPath(volume: string): readonly Service[];
  /** Those that write this path of a host, one inside it or one above it. */
  servicesAroundPath(path: string): readonly Service[];
  /** Those whose policy has a rule with exactly this peer. */
  servicesWithPeer(peer: string): readonly Service[];
  containersWithPeer(peer: string): readonly Task[];
  /** Without those that are being removed. */
  servicesWithBackups(): readonly Service[];
  /** The backups for which tasks must wait. */
  holdingBackups(): readonly BackupSeries[];
  /** Services with ports in mode ingress, without those that are being removed. */
  publishedServices(): readonly Service[];
  /** The service for which the routing mesh publishes this port. */
  serviceByPort(protocol: PortProtocol, port: number): Service | undefined;
  /** All services that publish this port in mode ingress. Several have it if their addresses differ. */
  servicesByPort(protocol: PortProtocol, port: number): readonly Service[];
  /** The services that publish this port in mode host, also those that are being removed. */
  servicesByHostPort(protocol: PortProtocol, port: number): readonly Service[];
  /** The tasks and standalone containers that have this port on their node, without those that have ended. */
  tasksByPort(protocol: PortProtocol, port: number): readonly Task[];
  /** Services with routes. This and the other lookups of routes leave out services that are being removed. */
  routedServices(): readonly Service[];
  /** The services with a route that has basic authentication. */
  servicesWithUsers(): readonly Service[];
  hasRoutes(): boolean;
  servicesByHost(host: string): readonly Service[];
  /** The services with a route whose certificate is in this secret. */
  servicesByRouteSecret(secretId: string): readonly Service[];
  isRouteSecret(secretId: string): boolean;
  /** Whether the host has an HTTPS route without a secret, so that the cluster must get a certificate. */
  needsCertificate(host: string): boolean;
  /** Whether a route of the host has `issuer: local`. */
  hasLocalIssuer(host: string): boolean;
  /** Whether any service has ports in mode ingress or routes. */
  usesMesh(): boolean;
  /** The network of published ports; a cluster has at most one. */
  ingressNetwork(): Network | undefined;
  /** Nodes with this address in their status, including nodes that are down or have never joined. */
  nodesByAddress(address: string): readonly Node[];
  nodesByHostname(hostname: string): readonly Node[];
  /** Nodes with this role in their spec, including nodes that are down. */
  managers(): readonly Node[];
  /** Tasks whose status.state is NEW. The allocator processes these. */
  newTasks(): readonly Task[];
  /** The new tasks for which running ones were stopped. */
  newReplacements(): readonly Task[];
  /** The live tasks for which planned changes have stopped replicas of the service, until they run. */
  plannedReplacements(serviceId: string): readonly Task[];
  /** Any wanted task of the service that has `knownListeners`. Ignores the writes of a transaction, which may just have stopped it. */
  listeningTask(serviceId: string): Task | undefined;
  /** The tasks of a slot (see `slotKey`) that are new or being stopped. */
  changingTasks(slot: string): readonly Task[];
  /** The quarantined addresses that the next task of a slot may take. */
  leasesOfSlot(slot: string): readonly Lease[];
  /** Tasks that wait for addresses or a node. */
  unplacedTasks(): readonly Task[];
  /** Tasks that are being stopped, and must get no new connections. */
  drainingTasks(): readonly Task[];
  /** The distinct service ids of all tasks, including "" and those of deleted services. Reads no task. */
  serviceIdsOfTasks(): readonly string[];
  /** Names are case-insensitive. */
  serviceByName(name: string): Service | undefined;
  /** The standalone containers with this name, also ended ones. Each is on another node. */
  containersByName(name: string): readonly Task[];
  /** The cluster's network with this name. With `node`, the network that this node has for itself comes first. */
  networkByName(name: string, node?: string): Network | undefined;
  /** The secret or config with this name. */
  fileByName(kind: FileKind, name: string): SharedFile | undefined;
  /** The user whose token has this digest. */
  userByCredential(credential: string): User | undefined;
  /** Secrets and configs without a name, which are deleted when nothing uses them. */
  retiredFiles(): readonly SharedFile[];
  /** `key` is one of `imageKeys`. */
  copiesOfNode(nodeId: string, key?: string): readonly ImageCopy[];
  /** Includes those of nodes that were just removed, so use node-volumes.ts. `key` is one of `volumeKey`. */
  volumeRecords(key: string): readonly VolumeRecord[];
  /** Networks that are being removed. */
  leavingNetworks(): readonly Network[];
  /**
   * The holder of an address (without prefix length) on a network: "task/<id>", "service/<id>", "node/<id>", "gateway",
   * "reserved/<name>", or "lease/<id>" while the address is quarantined.
   */
  addressHolder(networkId: string, address: string): string | undefined;
  /** All held addresses of this network, in no particular order. */
  heldAddresses(networkId: string): ReadonlySetLike<string> & Iterable<string>;
  /** How many of them lie in this range. Only the first call for a range reads them all. */
  countHeld(networkId: string, range: AddressRange): number;
}

/**
 * A transaction sees its own writes. Others see them only after its changes were committed through the log and applied.
 */
export interface Tx extends ReadTx {
  put<T extends TableName>(table: T, object: Tables[T]): void;
  delete(table: TableName, id: string): void;
  /** The number of objects written. */
  readonly writes: number;
  /** Grows with every write. Values computed from earlier reads are valid as long as it stays the same. */
  readonly revision: number;
  isWritten(table: TableName, id: string): boolean;
  /** The objects of this table that were written, before and after all writes of this transaction. */
  written<T extends TableName>(
    table: T,
  ): Iterable<{ readonly before: Tables[T] | undefined; readonly after: Tables[T] | undefined }>;
  /** The tasks of this service that were written and not deleted. */
  writtenTasksOf(serviceId: string): readonly Task[];
  /** One change per written object, with the version that was read. Only the last write of an object counts. */
  changes(): Change[];
}

/** The change of one object. */
export type StateEvent = {
  [T in TableName]: {
    readonly table: T;
    readonly action: "create" | "update" | "remove";
    /** The object after the change; for `remove`, the removed object. */
    readonly object: Tables[T];
    readonly previous: Tables[T] | undefined;
  };
}[TableName];

/**
 * `version`: the log index of the command that caused the event. `ordinal`: its position among the events of the command.
 */
export type RecordedEvent = { readonly version: number; readonly ordinal: number; readonly event: Event };

/**
 * What happened until now, for users. Events up to `missingUntil` may be missing: a log index, and the time of its command
 * in ms since the epoch.
 */
export type EventRecord = {
  readonly recorded: readonly RecordedEvent[];
  readonly missingUntil: { readonly version: number; readonly at: number };
};

/**
 * All events of one command. `time` is the command's, in ms since the epoch. `restored` means that a snapshot replaced
 * the whole state; there are no events then, but the snapshot may contain a record of earlier ones.
 */
export type StateBatch = {
  readonly index: number;
  readonly time: number;
  /** Who has asked for the changes. Absent if the managers made them on their own. */
  readonly user?: string | undefined;
  readonly author?: Author | undefined;
  /** What has happened without a change. */
  readonly reported?: readonly Event[] | undefined;
  readonly events: readonly StateEvent[];
  readonly restored: boolean;
  readonly record?: EventRecord | undefined;
};

/** `ok: false` means that a precondition of the command did not hold when it was applied, so it changed nothing. */
export type ApplyResult =
  { readonly ok: true } | { readonly ok: false; readonly table: string; readonly id: string; readonly reason: string };

/** Restores a snapshot in chunks. The state changes only in `finish`, which throws if data is damaged or missing. */
export type Restoring = { add(chunk: Uint8Array): void; finish(): void };

export interface State extends ReadTx {
  /** Log index of the last applied command. */
  readonly index: number;
  begin(): Tx;
  /** Deterministic. Sets `meta.version` to the index, and the times in `meta` from `command.time`. */
  apply(index: number, command: Command): ApplyResult;
  /** Whether this is one of the last 10,000 commands that were applied. */
  hasApplied(commandId: string): boolean;
  watch(listener: (batch: StateBatch) => void): () => void;
  /**
   * The batches after this index, oldest first. Undefined if they are no longer kept, or a snapshot was restored since.
   */
  since(index: number): readonly StateBatch[] | undefined;
  /** Digests of the whole state at recent indexes, oldest first. All managers have equal digests at equal indexes. */
  digests(): readonly Checkpoint[];
  /** A snapshot of the state at the time of the call, in chunks of at most 1 MiB that are encoded during iteration. */
  snapshot(record?: EventRecord): Iterable<Uint8Array>;
  restore(index: number, chunks: Iterable<Uint8Array>): void;
  /** Like `restore`, for chunks that arrive one at a time. */
  beginRestore(index: number): Restoring;
}

/** The clock and id source that pure code gets from its caller. */
export type WriteContext = {
  /** ms since the epoch. */
  readonly now: number;
  newId(): string;
  /**
   * The addresses that were allocated last, by subnet. With it, operations that run at the same time choose different ones
   * instead of repeating each other.
   */
  readonly lastAddresses?: Map<string, string>;
  readonly predecessorOf?: (task: Task) => Predecessor | undefined;
};

/** The standalone container that last had the name of another one. */
export type Predecessor = Pick<Task, "id" | "attachments">;
