// A simulated cluster without random faults and users, for tests that inject single faults. All times are simulated.
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { createNetwork } from "#control-plane/operations/networks/networks.ts";
import { createService } from "#control-plane/operations/services/services.ts";
import type { ReplicatedState } from "#control-plane/store/replicated-state.ts";
import type { DeepPartial } from "#proto/gen/types.ts";
import { NetworkSpec, ServiceSpec, type Task } from "#proto/gen/types.ts";
import { drawFaultMix, type FaultMix } from "#test-cluster/simulators/control-plane/fault-mix.ts";
import type { SimHost } from "#test-cluster/simulators/control-plane/host.ts";
import type { SimManager } from "#test-cluster/simulators/control-plane/manager.ts";
import { Simulation } from "#test-cluster/simulators/control-plane/simulate.ts";

export const NO_FAULTS = Object.fromEntries(
  Object.keys(drawFaultMix(seededRandom(1)))
    .filter((key) => /Every$|Rate$|Fails$|^changeMs|^watchers/.test(key) && key !== "snapshotEvery")
    .map((key) => [key, 0]),
);

export class QuietCluster extends Simulation {
  readonly dir: string;

  constructor(faults: Partial<FaultMix> = {}, seed = 1) {
    const dir = mkdtempSync(join(tmpdir(), "quiet-cluster-"));
    const quiet = { ...NO_FAULTS, managers: 3, workers: 3, heartbeatMs: 5_000, delayMs: 2, hasWitnesses: true };
    super({ seed, seconds: 0, faults: { ...quiet, ...faults } }, dir);
    this.dir = dir;
  }

  get leader(): SimManager {
    return this.managers.find((manager) => manager.leading)!;
  }

  host(name: string): SimHost {
    return this.hosts.find((host) => host.name === name)!;
  }

  /** Throws if a property is violated. */
  async pass(ms: number): Promise<void> {
    await this.faultPhase(this.time.now + ms);
    if (this.violation !== null) throw new Error(`${this.violation.property}: ${this.violation.detail}`);
  }

  /** Cuts the links of a host to the others. Returns the repair. */
  cutOff(name: string, others = this.hosts.map((host) => host.name)): () => void {
    const { links } = this.world;
    const repairs = others.flatMap((other) => [links.cut(name, other), links.cut(other, name)]);
    return () => {
      for (const repair of repairs) repair();
    };
  }

  /** Powers a worker off. Returns a function that powers it on. */
  powerOff(name: string): () => void {
    const host = this.host(name);
    const repair = this.cutOff(name);
    host.poweredOff = true;
    host.losePower();
    return () => {
      repair();
      host.poweredOff = false;
      host.start();
    };
  }

  /** A write that fails, as with a leader whose disk hangs, is not repeated. */
  write(change: Parameters<ReplicatedState["write"]>[0]): void {
    const { actor, replicated } = this.leader.instance!;
    this.time.after(0, actor, () => void replicated.write(change).catch((error) => this.world.note(String(error))));
  }

  async createOverlay(name: string): Promise<void> {
    const spec = NetworkSpec.fromPartial({ annotations: { name }, driver: "overlay" });
    this.write((tx, ctx) => createNetwork(tx, ctx, { spec }));
    await this.pass(500);
  }

  async createServices(services: Record<string, DeepPartial<ServiceSpec>>): Promise<void> {
    for (const [name, fields] of Object.entries(services)) {
      const spec = ServiceSpec.fromPartial({ annotations: { name }, ...fields });
      this.write((tx, ctx) => createService(tx, ctx, { spec }));
    }
    await this.pass(4_000);
  }

  /** The tasks whose containers really run, whatever the managers believe. */
  running(serviceName?: string): Task[] {
    const tasks = this.hosts.flatMap((host) => [...host.attachedTasks.values()].filter(({ id }) => host.runs(id)));
    return tasks.filter((task) => serviceName === undefined || task.serviceName === serviceName);
  }

  remove(): void {
    rmSync(this.dir, { recursive: true });
  }
}
