// What a viewer or deployer sees of the cluster. Each function returns the object as the user may see it, or undefined.
import type { ReadTx, TableName, Tables } from "#control-plane/state/types.ts";
import type { Event, Filter } from "#proto/gen/control.ts";
import type { Fault } from "#proto/gen/fault.ts";
import type { BudgetWait, Cluster, Network, Node, Service, SharedFile, Task } from "#proto/gen/types.ts";
import { objectName, stackOf } from "#proto/model/object-names.ts";
import { type Hiding, hideValues } from "./hide-values.ts";
import { needsRole, refusal } from "./refusal.ts";
import type { Scope } from "./scope.ts";

type Filters = { readonly [T in TableName]: (object: Tables[T]) => Tables[T] | undefined };

type MayWait = { readonly budgetWait?: BudgetWait | undefined };

const AS_THEY_ARE: Hiding = { service: (service) => service, task: (task) => task, isShown: () => true };

export class View {
  readonly scope: Scope;
  readonly #hiding: Hiding;

  /** @param hidesValues false if the caller hides them itself, as the dashboard does */
  constructor(scope: Scope, hidesValues: boolean) {
    this.scope = scope;
    this.#hiding = hidesValues ? hideValues(scope) : AS_THEY_ARE;
  }

  /** Throws `forbidden` for a filter that would tell whether a guess of a hidden value is right. */
  checkFilters(filters: readonly Filter[]): void {
    const labels = filters.flatMap(({ key, values }) => (key.startsWith("label") ? values : []));
    if (labels.some((label) => label.includes("=") && !this.#hiding.isShown(label)))
      throw refusal("filter label", needsRole(this.scope, "filter by the value of this label", "deployer"));
  }

  readonly service = (service: Service): Service | undefined =>
    this.scope.hasStack(stackOf(service)) ? this.#hiding.service(service) : undefined;

  readonly task = (task: Task): Task | undefined =>
    this.scope.hasStack(task.stack) ? this.#hiding.task(task) : undefined;

  /** Also those that the user's tasks are on, because their paths can't be explained without them. */
  readonly network = (network: Network): Network | undefined => {
    const { scope } = this;
    const isSeen =
      scope.hasStack(stackOf(network)) ||
      network.predefined ||
      network.spec?.ingress ||
      scope.isGranted("network", objectName(network)) ||
      scope.state.servicesOfNetwork(network.id).some((service) => scope.hasStack(stackOf(service)));
    return isSeen ? network : undefined;
  };

  readonly file = (file: SharedFile): SharedFile | undefined => {
    const isGranted = this.scope.isGranted(file.spec?.secret ? "secret" : "config", objectName(file));
    return isGranted || this.scope.hasStack(stackOf(file)) ? file : undefined;
  };

  /** Without what it says about other stacks. Whoever knows the digest of an image can run it. */
  readonly node = (node: Node): Node => {
    const { scope } = this;
    const { description: all, status } = node;
    if (scope.seesAll) return node;
    const ofOwnVolumes = <T>(values: Record<string, T>): Record<string, T> =>
      Object.fromEntries(Object.entries(values).filter(([name]) => scope.ownsVolume(name)));
    const description = all && {
      ...all,
      images: all.images.filter(({ names }) => names.length > 0 && names.every((name) => scope.mayUseImage(name))),
      volumes: all.volumes.filter((name) => scope.ownsVolume(name)),
      volumeOwners: all.volumeOwners.filter(({ volume }) => scope.ownsVolume(volume)),
      volumeUses: ofOwnVolumes(all.volumeUses),
      volumeStacks: ofOwnVolumes(all.volumeStacks),
      volumesWithOptions: all.volumesWithOptions.filter((name) => scope.ownsVolume(name)),
      hostPorts: [],
      pressures: all.pressures && {
        items: all.pressures.items.map((item) =>
          this.hasEnd(item.taskId) ? item : { ...item, consumer: "", taskId: "" },
        ),
      },
      portErrors: [],
      proxy: all.proxy && { ...all.proxy, routeErrors: {} },
    };
    const own = (ids: readonly string[]): string[] => ids.filter((id) => this.hasEnd(id));
    const silence = status?.silence && {
      ...status.silence,
      silentTasks: own(status.silence.silentTasks),
      staleTasks: own(status.silence.staleTasks),
    };
    return { ...node, description, status: status && { ...status, silence }, refused: [] };
  };

  /** @param cluster without its secrets */
  readonly cluster = (cluster: Cluster): Cluster => {
    const faults = cluster.injected?.faults.filter(this.hasFault) ?? [];
    const common = { ...cluster, lastCapture: undefined };
    return { ...common, injected: faults.length > 0 ? { faults } : undefined };
  };

  /** Whether a service or task with this id is the user's. */
  readonly hasEnd = (id: string): boolean => {
    const { state } = this.scope;
    const service = state.get("service", id);
    return this.scope.hasStack(service ? stackOf(service) : (state.get("task", id)?.stack ?? ""));
  };

  /** Those between nodes concern all. */
  readonly hasFault = ({ spec }: Fault): boolean => {
    const ids = [spec?.from, spec?.to].flatMap((end) => end?.serviceId || end?.taskId || []);
    return ids.length === 0 || ids.some(this.hasEnd);
  };

  readonly hasEvent = ({ type, name, stack }: Event): boolean => {
    const { scope } = this;
    if (type === "user") return name === scope.name;
    if (type === "node" || scope.hasStack(stack)) return true;
    // These have the name of a volume, or of a series such as "shop_data/shop_db.1".
    const volumes = ["volume", "move", "backup", "restore"].includes(type) && stack === "" ? name.split(", ") : [];
    return volumes.some((volume) => scope.ownsVolume(volume.split("/", 1)[0]!));
  };

  /** A service of another stack may use the volume too. */
  #withoutOtherReplicas<T extends MayWait>(work: T): T {
    const { budgetWait } = work;
    if (budgetWait === undefined) return work;
    const service = this.scope.state.serviceByName(budgetWait.service);
    if (this.scope.hasStack(service ? stackOf(service) : "")) return work;
    return { ...work, budgetWait: { ...budgetWait, service: "", replicas: [] } };
  }

  readonly ofVolumes = <T extends MayWait & { readonly volumes: readonly string[] }>(object: T): T | undefined =>
    object.volumes.every((name) => this.scope.ownsVolume(name)) ? this.#withoutOtherReplicas(object) : undefined;

  readonly #ofVolume = <T extends MayWait & { readonly volume: string }>(object: T): T | undefined =>
    this.scope.ownsVolume(object.volume) ? this.#withoutOtherReplicas(object) : undefined;

  readonly tables: Filters = {
    service: this.service,
    task: this.task,
    network: this.network,
    file: this.file,
    node: this.node,
    cluster: this.cluster,
    lease: (lease) => (this.scope.seesAll ? lease : undefined),
    move: this.ofVolumes,
    backup: this.#ofVolume,
    restore: this.#ofVolume,
    release: () => undefined,
    revision: () => undefined,
    certificate: () => undefined,
    tag: () => undefined,
    copy: () => undefined,
    declaration: () => undefined,
    volume: () => undefined,
    loss: () => undefined,
    receiver: () => undefined,
    silence: () => undefined,
    user: () => undefined,
  };

  /** The state for the functions that resolve references. They find no other objects there, and name none in their errors. */
  get state(): ReadTx {
    const { state } = this.scope;
    const isSeen = <T extends TableName>(table: T, object: Tables[T] | undefined): boolean =>
      object !== undefined && this.tables[table](object) !== undefined;
    const seen = <T extends TableName>(table: T, object: Tables[T] | undefined): Tables[T] | undefined =>
      isSeen(table, object) ? object : undefined;
    const lookups: Partial<ReadTx> = {
      get: (table, id) => seen(table, state.get(table, id)),
      all: (table) => Iterator.from(state.all(table)).filter((object) => isSeen(table, object)),
      serviceByName: (name) => seen("service", state.serviceByName(name)),
      networkByName: (name, node) => seen("network", state.networkByName(name, node)),
      fileByName: (kind, name) => seen("file", state.fileByName(kind, name)),
      containersByName: (name) => state.containersByName(name).filter((task) => isSeen("task", task)),
      tasksOfService: (id) => state.tasksOfService(id).filter((task) => isSeen("task", task)),
      nodesByHostname: (hostname) => state.nodesByHostname(hostname),
    };
    return lookups as ReadTx;
  }
}

/** The items that the user sees, as it sees them. */
export const seenOf = <T>(items: readonly T[], see: (item: T) => T | undefined): T[] => {
  const seen: T[] = [];
  for (const item of items) {
    const shown = see(item);
    if (shown !== undefined) seen.push(shown);
  }
  return seen;
};
