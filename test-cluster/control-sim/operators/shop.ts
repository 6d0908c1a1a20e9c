// The application that simulated operators run: its stack file, what its programs do, and its data on the hosts.
import type { Task } from "#proto/gen/types.ts";
import { IMAGE, type SimHost, type Workload } from "#test-cluster/control-sim/host.ts";
import type { World } from "#test-cluster/control-sim/world.ts";

export const SECRET = "password";
const CRASH_MS = 300;
const WORK_MS = 400;

/** The programs of such a release crash. */
export const isBad = (release: string | undefined): boolean => release?.endsWith("-bad") ?? false;

export const releaseOf = (task: Task): string | undefined => task.spec?.container?.env.RELEASE;

export const volumesOf = (task: Task): string[] => task.spec?.container?.mounts.map(({ source }) => source) ?? [];

/** JSON is YAML too. */
export const stackFile = (release: string): string => {
  const update_config = { monitor: "1s", failure_action: "rollback" };
  const base = { image: IMAGE, secrets: [SECRET], stop_grace_period: "1s" };
  const released = { ...base, environment: { RELEASE: release } };
  const services = {
    db: { ...base, volumes: ["data:/data"], deploy: { update_config } },
    migrate: { ...released, restart: "no", depends_on: { db: { condition: "service_healthy" } } },
    app: {
      ...released,
      volumes: ["uploads:/uploads"],
      depends_on: { migrate: { condition: "service_completed_successfully" } },
      deploy: { update_config },
    },
    web: { ...released, deploy: { replicas: 3, update_config } },
    monitor: { image: IMAGE, stop_grace_period: "1s", deploy: { mode: "global", update_config } },
  };
  return JSON.stringify({ services, volumes: { data: {}, uploads: {} }, secrets: { [SECRET]: { external: true } } });
};

/** A container that has started. */
export type Instance = { readonly host: SimHost; readonly task: Task; readonly password: string | undefined };

export type ShopWatch = {
  volumeCreated(host: SimHost, name: string, task: Task): void;
  started(instance: Instance): void;
};

export class Shop {
  /** A cause outside of the cluster makes migrations fail. */
  isMigrationBroken = false;
  /** For each host, its volumes and whether a program has written to them. They survive everything. */
  readonly disks = new Map<SimHost, Map<string, boolean>>();
  readonly #world: World;
  readonly #watch: ShopWatch;
  readonly #instances = new Map<string, Instance>();

  constructor(world: World, watch: ShopWatch) {
    this.#world = world;
    this.#watch = watch;
  }

  /** The containers that really run. */
  running(service?: string): Instance[] {
    return [...this.#instances.values()].filter(
      ({ host, task }) => host.runs(task.id) && (service === undefined || task.serviceName === service),
    );
  }

  workloadOn(host: SimHost): Workload {
    const disk = new Map<string, boolean>();
    this.disks.set(host, disk);
    const passwords = new Map<string, string | undefined>();
    return {
      volumes: () => [...disk.keys()],
      writeFiles: (task, files) => {
        const [secret] = task.spec!.container!.secrets;
        passwords.set(task.id, files.get(secret?.id ?? "")?.data.toString());
      },
      createVolumes: (task) => {
        const missing = volumesOf(task).filter((name) => !disk.has(name));
        for (const name of missing) {
          this.#watch.volumeCreated(host, name, task);
          disk.set(name, false);
        }
        return missing.length > 0;
      },
      run: (task, exit) => {
        const instance = { host, task, password: passwords.get(task.id) };
        for (const { source, readOnly } of task.spec!.container!.mounts) if (!readOnly) disk.set(source, true);
        this.#instances.set(task.id, instance);
        this.#watch.started(instance);
        this.#runProgram(instance, exit);
      },
    };
  }

  #runProgram({ task, password }: Instance, exit: (code: number) => void): void {
    const { time } = this.#world;
    if (task.serviceName === "shop_migrate") {
      const hasDatabase = this.running("shop_db").some((db) => db.password === password);
      const code = hasDatabase && !this.isMigrationBroken ? 0 : 1;
      time.after(WORK_MS, time.world, () => exit(code));
    } else if (task.serviceName === "backup") time.after(WORK_MS, time.world, () => exit(0));
    else if (isBad(releaseOf(task))) time.after(CRASH_MS, time.world, () => exit(1));
  }
}
