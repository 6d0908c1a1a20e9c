// One rule for each guarantee that operators depend on. They judge by the simulated containers and disks, by what commands
// print, and by plain fields of the state. They call no code of the control plane.
import type { State, StateEvent } from "#control-plane/state/types.ts";
import { NodeAvailability, type Service, type Task, TaskState } from "#proto/gen/types.ts";
import type { SimHost } from "#test-cluster/control-sim/host.ts";
import type { Action } from "#test-cluster/control-sim/operators/actions.ts";
import { type Instance, type Shop, volumesOf } from "#test-cluster/control-sim/operators/shop.ts";
import type { Outcome } from "#test-cluster/control-sim/operators/terminal.ts";
import type { World } from "#test-cluster/control-sim/world.ts";

export const RULES = {
  replaced: "G1: an update stops no task whose replacement can't run",
  data: "G2: no task gets a new volume while another node has its data",
  released: "G3: exit code 0 means that the release runs",
  rotated: "G3: exit code 0 means that the secret is in use",
  drained: "G3: a drain empties the node, and names what stays down",
  secret: "G4: a replaced secret reaches no new container",
  open: "G5: a policy is not lifted without a warning",
  migration: "G6: a migration starts when its database runs",
  repeated: "G6: repeating a deployment repairs",
  silent: "G7: what has waited for a minute has a finding",
} as const;

export type Rule = keyof typeof RULES;

/** A replacement gets its node within this time after the end of the old task. */
const PLACEMENT_MS = 15_000;
/** A task that is created so soon after a rotation may have been planned before it. */
const IN_FLIGHT_MS = 1_000;

/** A command that has not ended. */
export type Running = {
  readonly action: Action;
  /** The containers on the host that it drains. */
  readonly leaving: readonly Instance[];
  wasTrue: boolean;
};

/** A policy was lifted while these commands ran, and none of them has warned of it. */
type Opening = { readonly service: string; readonly suspects: Set<Running> };

export class OperatorRules {
  readonly #world: World;
  readonly #state: State;
  readonly #shop: () => Shop;
  readonly #violate: (rule: Rule, detail: string) => void;
  readonly #commands = new Set<Running>();
  readonly #openings = new Set<Opening>();
  /** When each former value of the secret was replaced, and when each task was created. */
  readonly #replacedAt = new Map<string, number>();
  readonly #createdAt = new Map<string, number>();
  #lastDrainAt = Number.NEGATIVE_INFINITY;

  constructor(world: World, state: State, shop: () => Shop, violate: (rule: Rule, detail: string) => void) {
    this.#world = world;
    this.#state = state;
    this.#shop = shop;
    this.#violate = violate;
  }

  committed(events: readonly StateEvent[]): void {
    const { now } = this.#world.time;
    for (const { table, action, object, previous } of events) {
      if (action === "remove") continue;
      if (table === "file" && object.retired && !previous?.retired)
        this.#replacedAt.set(object.spec!.data.toString(), now);
      if (table === "node" && object.spec?.availability === NodeAvailability.DRAIN) this.#lastDrainAt = now;
      if (table === "service" && previous !== undefined) this.#serviceChanged(object, previous);
      if (table === "task" && previous === undefined) this.#createdAt.set(object.id, now);
      if (table === "task" && previous !== undefined) this.#taskChanged(object, previous);
    }
  }

  volumeCreated(host: SimHost, name: string, task: Task): void {
    for (const [other, disk] of this.#shop().disks)
      if (disk.get(name))
        this.#violate("data", `${task.name} gets ${name} on ${host.name}, but it is on ${other.name}`);
  }

  started({ task, password }: Instance): void {
    const replacedAt = this.#replacedAt.get(password ?? "") ?? Number.POSITIVE_INFINITY;
    if (this.#createdAt.get(task.id)! > replacedAt + IN_FLIGHT_MS)
      this.#violate("secret", `${task.name} starts with ${password}`);
    const databases = this.#shop().running("shop_db");
    if (task.serviceName === "shop_migrate" && !databases.some((db) => db.password === password))
      this.#violate("migration", `${task.name} starts, but no database has its password`);
  }

  begin(action: Action): Running {
    const leaving = this.#shop()
      .running()
      .filter(({ host }) => host === action.drains);
    const running = { action, leaving, wasTrue: false };
    this.#commands.add(running);
    return running;
  }

  /** Call this often. Another command may end what one has reached, just before that one exits. */
  look(): void {
    for (const running of this.#commands) running.wasTrue ||= running.action.isTrue?.() ?? true;
  }

  end(running: Running, { code, out, err }: Outcome): void {
    this.look();
    this.#commands.delete(running);
    const { line, drains, password } = running.action;
    if (code === 0 && !running.wasTrue) this.#violate(password === undefined ? "released" : "rotated", line);
    if (code === 0 && drains !== undefined) this.#checkDrain(running, out + err);
    for (const opening of this.#openings) {
      if (!opening.suspects.delete(running)) continue;
      if (/allow[-_]from/.test(err)) this.#openings.delete(opening);
      else this.#judge(opening);
    }
  }

  /** Call this with the output of `tsctl status` after a minute without commands. */
  checkFindings({ out }: Outcome): void {
    for (const { id, spec, waitsFor } of this.#state.all("service")) {
      const { name } = spec!.annotations!;
      const waits = waitsFor !== "" || this.#state.tasksOfService(id).some(({ nodeId }) => nodeId === "");
      if (waits && !out.includes(name)) this.#violate("silent", `status says nothing of ${name}`);
    }
  }

  #checkDrain({ action, leaving }: Running, output: string): void {
    const { name, nodeId } = action.drains!;
    if (this.#state.get("node", nodeId)?.spec?.availability !== NodeAvailability.DRAIN) return;
    for (const { host, task } of leaving) {
      if (host.runs(task.id)) this.#violate("drained", `${task.name} still runs on ${name}`);
      const staysDown = volumesOf(task).length > 0 && !task.serviceTraits?.isJob;
      if (staysDown && !output.includes(task.name)) this.#violate("drained", `${task.name} can't leave ${name}`);
    }
  }

  #serviceChanged({ spec }: Service, previous: Service): void {
    if (!previous.spec?.task?.policy?.allowFrom || spec?.task?.policy?.allowFrom) return;
    const opening = { service: spec!.annotations!.name, suspects: new Set(this.#commands) };
    this.#openings.add(opening);
    this.#judge(opening);
  }

  #judge(opening: Opening): void {
    if (opening.suspects.size > 0) return;
    this.#openings.delete(opening);
    this.#violate("open", `${opening.service} has lost allow_from`);
  }

  #taskChanged(task: Task, previous: Task): void {
    const wasServing =
      previous.desiredState === TaskState.TASK_RUNNING && task.status?.state === TaskState.TASK_RUNNING;
    if (!wasServing || task.desiredState !== TaskState.TASK_SHUTDOWN) return;
    if (this.#state.get("node", task.nodeId)?.spec?.availability === NodeAvailability.DRAIN) return;
    const { time } = this.#world;
    const stoppedAt = time.now;
    time.after(PLACEMENT_MS, time.world, () => {
      // An operator who drains a node may take the room of the replacement away.
      if (this.#lastDrainAt >= stoppedAt) return;
      const waiting = this.#state
        .tasksOfService(task.serviceId)
        .find(({ id, slot, nodeId }) => slot === task.slot && nodeId === "" && this.#createdAt.get(id) === stoppedAt);
      if (waiting !== undefined) this.#violate("replaced", `${task.name} was stopped: ${waiting.status?.error}`);
    });
  }
}
