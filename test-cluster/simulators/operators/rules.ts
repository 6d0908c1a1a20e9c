// One rule for each guarantee that operators depend on. They judge by the simulated containers and disks, by what commands
// print, and by plain fields of the state. They call no code of the control plane.

import type { State, StateEvent } from "#control-plane/state/types.ts";
import { NodeAvailability, NodeState, type Service, type Task, TaskState, UpdateState } from "#proto/gen/types.ts";
import { WITHIN_BUDGET } from "#test-cluster/simulators/control-plane/budget/rule.ts";
import type { SimHost } from "#test-cluster/simulators/control-plane/host.ts";
import type { World } from "#test-cluster/simulators/control-plane/world.ts";
import { type Action, ALLOW_OPENING } from "#test-cluster/simulators/operators/actions.ts";
import { Approvals, versionText } from "#test-cluster/simulators/operators/approvals.ts";
import { BuiltImages } from "#test-cluster/simulators/operators/built-images.ts";
import type { Request } from "#test-cluster/simulators/operators/command-log.ts";
import { mountsOf } from "#test-cluster/simulators/operators/disk.ts";
import { SecretValues } from "#test-cluster/simulators/operators/secret-values.ts";
import { CLOSED_LABEL, type Instance, releaseOf, type Shop } from "#test-cluster/simulators/operators/shop.ts";
import type { Outcome } from "#test-cluster/simulators/operators/terminal.ts";

export const RULES = {
  working: "G1: working containers keep working",
  replaced: "G1: an update stops no task whose replacement can't run",
  budget: `G1: ${WITHIN_BUDGET}`,
  data: "G2: no task starts without its data while a node has that",
  named: "G2: the removal of a node names the volumes that it gives up",
  done: "G3: exit code 0 means that the containers are as the command has asked",
  drained: "G3: a drain empties the node, and names what stays down",
  secret: "G4: a retired value of a secret reaches no new container",
  open: "G5: a policy is not lifted without --allow-opening",
  migration: "G6: a migration starts when its database runs",
  rerun: "G6: no rollback and no rotation runs a migration",
  repeated: "G6: repeating a deployment repairs",
  silent: "G7: what has waited for a minute has a finding",
  deadline: "G7: an update ends at its deadline",
  remedy: "G7: the remedy of a finding is not refused",
  built: "G8: a container has the image that was built for its release",
  approved: "G8: no container gets an unapproved version outside of its rollout",
  simulator: "the other rules of the simulator",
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
  /** The data on the node that it removes. */
  readonly lost: readonly Home[];
  wasTrue: boolean;
};

type Home = { readonly volume: string; readonly task: Task; readonly host: SimHost };

const isServing = ({ desiredState, status }: Task): boolean =>
  desiredState === TaskState.TASK_RUNNING && status?.state === TaskState.TASK_RUNNING;

export class OperatorRules {
  readonly #world: World;
  readonly #state: State;
  readonly #shop: Shop;
  readonly #violate: (rule: Rule, detail: string) => void;
  readonly #commands = new Set<Running>();
  /** "SERVICE_ID/SPEC_VERSION" of the versions that a deployment or an update has made. */
  readonly #askedRuns = new Set<string>();
  readonly #secrets: SecretValues;
  readonly #approvals: Approvals;
  readonly #images: BuiltImages;
  /** When each task was created. */
  readonly #createdAt = new Map<string, number>();
  /** Where the data of each volume is. Replicas of `queue` each have their own, also under one name. */
  readonly #homes = new Map<string, Home>();
  /** When a node last stopped taking tasks. */
  #nodeLeftAt = Number.NEGATIVE_INFINITY;
  #faults = 0;
  #healedAt = Number.NEGATIVE_INFINITY;

  constructor(world: World, state: State, shop: Shop, violate: (rule: Rule, detail: string) => void) {
    this.#world = world;
    this.#state = state;
    this.#shop = shop;
    this.#violate = violate;
    this.#secrets = new SecretValues(world.time, state, shop);
    this.#approvals = new Approvals(world.time, state, shop.commands, this.#secrets);
    this.#images = new BuiltImages(shop.commands);
  }

  committed(events: readonly StateEvent[]): void {
    const { now } = this.#world.time;
    for (const { table, object } of events) if (table === "file") this.#secrets.fileChanged(object);
    for (const { table, action, object, previous } of events) {
      if (table === "node" && (action === "remove" || !this.#takesTasks(object.id))) this.#nodeLeftAt = now;
      if (table === "node" && object.spec?.annotations?.labels[CLOSED_LABEL] === "yes") this.#nodeLeftAt = now;
      if (action === "remove") continue;
      if (table === "service" && object.specVersion !== previous?.specVersion) this.#versionBegun(object);
      if (table === "service") this.#secrets.serviceChanged(object);
      if (table === "service" && previous !== undefined) this.#images.serviceChanged(object, previous);
      if (table === "service" && previous !== undefined) this.#serviceChanged(object, previous);
      if (table === "task" && previous === undefined) this.#taskCreated(object);
      if (table === "task" && previous !== undefined) this.#taskChanged(object, previous);
    }
    this.#approvals.committed(events);
  }

  /** Call the result when the fault has ended. */
  faultBegan(): () => void {
    this.#faults++;
    return () => {
      this.#faults--;
      this.#healedAt = this.#world.time.now;
    };
  }

  started(instance: Instance): void {
    const { task, secrets } = instance;
    // A removed host that has not learned of that restarts its tasks after a loss of power. It is no part of the cluster.
    if (this.#state.get("node", task.nodeId) === undefined) return;
    this.#checkData(instance);
    this.#checkVersion(instance);
    for (const value of secrets) {
      const retiredAt = this.#secrets.retiredAt(value, task.runsAs || task.serviceId);
      if (this.#createdAt.get(task.id)! > retiredAt + IN_FLIGHT_MS)
        this.#violate("secret", `${task.name} starts with ${value}`);
    }
  }

  begin(action: Action): Running {
    const leaving = this.#shop.running().filter(({ host, task }) => host === action.drains && !task.runsAs);
    const lost = [...this.#homes.values()].filter((home) => home.host === action.removes && this.#exists(home));
    const running = { action, leaving, lost, wasTrue: false };
    this.#commands.add(running);
    return running;
  }

  /** Call this often. Another command may end what one has reached, just before that one exits. */
  look(): void {
    this.#followMoves();
    for (const running of this.#commands) running.wasTrue ||= running.action.isTrue?.() ?? true;
  }

  end(running: Running, { code, out, err }: Outcome): void {
    this.look();
    this.#commands.delete(running);
    const { line, drains, deploys } = running.action;
    if (deploys !== undefined && code === 0) this.#approvals.deployed();
    if (code === 0 && !running.wasTrue) this.#violate("done", line);
    for (const { volume } of code === 0 ? running.lost : [])
      if (!(out + err).includes(volume)) this.#violate("named", `${line} does not name ${volume}`);
    if (code === 0 && drains !== undefined) this.#checkDrain(running, out + err);
  }

  /** Call this with the output of `tsctl status` after a minute without commands. */
  checkFindings({ out }: Outcome): void {
    for (const service of this.#state.all("service")) {
      const { name } = service.spec!.annotations!;
      const isMentioned = out.includes(name) || out.includes(service.id);
      if (this.#isStuck(service) && !isMentioned) this.#violate("silent", `status says nothing of ${name}`);
      if (service.spec!.update?.deadlineMs && service.updateStatus?.state === UpdateState.UPDATE_UPDATING)
        this.#violate("deadline", `${name} is still being updated`);
    }
  }

  #isStuck({ id, spec, waitsFor }: Service): boolean {
    const isPending = ({ nodeId, desiredState }: Task): boolean =>
      nodeId === "" && desiredState <= TaskState.TASK_RUNNING;
    if (waitsFor !== "" || this.#state.tasksOfService(id).some(isPending)) return true;
    const { name } = spec!.annotations!;
    if (["backup", "shop_migrate"].includes(name)) return false;
    const running = this.#shop.running(name);
    const isOutdated = ({ task }: Instance): boolean => releaseOf(task) !== spec!.task!.container!.env.RELEASE;
    return running.length < spec!.replicas || running.some(isOutdated);
  }

  #takesTasks(nodeId: string): boolean {
    const node = this.#state.get("node", nodeId);
    return node?.status?.state === NodeState.NODE_READY && node.spec?.availability !== NodeAvailability.DRAIN;
  }

  /** The removal of a node gives its data up. */
  #exists({ task }: Home): boolean {
    return this.#state.get("node", task.nodeId) !== undefined;
  }

  #hasData(host: SimHost, { volume, task }: Home): boolean {
    return this.#shop.disks.get(host)!.volumes.get(volume)?.writes.includes(task.id) ?? false;
  }

  /** Where a move has taken the data, once the former host no longer has it. */
  #followMoves(): void {
    for (const [key, home] of this.#homes) {
      const host = this.#hasData(home.host, home)
        ? undefined
        : [...this.#shop.disks.keys()].find((each) => this.#hasData(each, home));
      if (host !== undefined) this.#homes.set(key, { ...home, host, task: { ...home.task, nodeId: host.nodeId } });
    }
  }

  #checkData({ host, task }: Instance): void {
    for (const { source: volume, readOnly } of mountsOf(task)) {
      const key = task.serviceName === "shop_queue" ? `${volume} of slot ${task.slot}` : volume;
      const home = this.#homes.get(key);
      if (home !== undefined && !this.#hasData(host, home) && this.#exists(home))
        this.#violate("data", `${task.name} starts on ${host.name}, but ${key} is on ${home.host.name}`);
      if (!readOnly) this.#homes.set(key, { volume, task, host });
    }
  }

  #checkVersion({ host, task, password }: Instance): void {
    const release = releaseOf(task);
    const digest = host.mountedImages.get(task.id)!;
    const version = { release, digest, password };
    const start = `${task.name} starts with ${versionText(version)}`;
    const built = this.#shop.layout.hasBuilds && release !== undefined && this.#images.digestsOf(release);
    if (built && !built.includes(digest)) this.#violate("built", `${start} instead of ${built.join(" or ")}`);
    const approved = this.#approvals.insteadOf(task, version);
    if (approved)
      this.#violate("approved", `${start} instead of ${[...new Set(approved.map(versionText))].join(" or ")}`);
  }

  #checkDrain({ action, leaving }: Running, output: string): void {
    const { name, nodeId } = action.drains!;
    if (this.#state.get("node", nodeId)?.spec?.availability !== NodeAvailability.DRAIN) return;
    for (const { host, task } of leaving) {
      if (host.runs(task.id)) this.#violate("drained", `${task.name} still runs on ${name}`);
      const staysDown = mountsOf(task).length > 0 && !task.serviceTraits?.isJob;
      if (staysDown && !output.includes(task.name)) this.#violate("drained", `${task.name} can't leave ${name}`);
    }
  }

  #serviceChanged({ spec }: Service, previous: Service): void {
    if (!previous.spec?.task?.policy?.allowFrom || spec?.task?.policy?.allowFrom) return;
    if (!this.#shop.commands.activeSince().some(({ line }) => line.includes(ALLOW_OPENING)))
      this.#violate("open", `${spec!.annotations!.name} has lost allow_from`);
  }

  #versionBegun({ id, spec, specVersion }: Service): void {
    const asks = ({ deploys, line }: Request): boolean =>
      deploys === spec!.task!.container!.env.RELEASE || /^service update .*shop_migrate/.test(line);
    if (this.#shop.commands.activeSince().some(asks)) this.#askedRuns.add(`${id}/${specVersion}`);
  }

  /** The managers can only know what nodes have reported, so this rule judges by the state. */
  #taskCreated(task: Task): void {
    this.#createdAt.set(task.id, this.#world.time.now);
    const { imageDigest } = task.spec!.container!;
    if (!this.#shop.disks.keys().some(({ images }) => images.has(imageDigest)))
      this.#violate("built", `${task.name} needs ${imageDigest}, which no host has any more`);
    if (task.serviceName !== "shop_migrate") return;
    if (!this.#askedRuns.has(`${task.serviceId}/${task.specVersion}`))
      this.#violate("rerun", `nobody has asked for ${task.name}`);
    const passwordOf = ({ spec }: Task): string => spec!.container!.secrets[0]!.id;
    const serves = (db: Task): boolean => isServing(db) && passwordOf(db) === passwordOf(task);
    // The leader may have planned the task before it learned that the database's node is gone.
    if (this.#world.time.now <= this.#nodeLeftAt + IN_FLIGHT_MS) return;
    const database = this.#state.serviceByName("shop_db");
    if (database !== undefined && !database.pendingDelete && !this.#state.tasksOfService(database.id).some(serves))
      this.#violate("migration", `${task.name} starts, but no database has its password`);
  }

  #taskChanged(task: Task, previous: Task): void {
    const wasServing = isServing({ ...task, desiredState: previous.desiredState });
    if (!wasServing || task.desiredState !== TaskState.TASK_SHUTDOWN) return;
    if (!this.#takesTasks(task.nodeId)) return;
    const hasTakenOver = ({ id, slot, status, desiredState }: Task): boolean =>
      id !== task.id && slot === task.slot && desiredState === TaskState.TASK_RUNNING && status!.state >= desiredState;
    if (task.stopReason?.code === "respread" && !this.#state.tasksOfService(task.serviceId).some(hasTakenOver))
      this.#violate("working", `${task.name} was stopped in order to move back`);
    const { time } = this.#world;
    const stoppedAt = time.now;
    const check = (): void => {
      // Frozen managers and agents place and stop nothing.
      if (this.#faults > 0 || time.now < this.#healedAt + PLACEMENT_MS)
        return void time.after(1_000, time.world, check);
      // A node that is drained or lost may take the room of the replacement away.
      if (this.#nodeLeftAt >= stoppedAt) return;
      const waiting = this.#state
        .tasksOfService(task.serviceId)
        .find(({ id, slot, nodeId }) => slot === task.slot && nodeId === "" && this.#createdAt.get(id) === stoppedAt);
      if (waiting !== undefined) this.#violate("replaced", `${task.name} was stopped: ${waiting.status?.error}`);
    };
    time.after(PLACEMENT_MS, time.world, check);
  }
}
