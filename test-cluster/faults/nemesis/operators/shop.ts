// The application that operators run on a real cluster: its stack file, and the files that its containers leave.
import { copyFileSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { uptime } from "node:os";
import { join } from "node:path";
import type { Container, VolumeFolder } from "#test-cluster/faults/nemesis/operators/evidence.ts";
import { parseJournal } from "#test-cluster/faults/nemesis/operators/journal.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

export const IMAGE = "localhost/busybox:1";
export const SECRET = "password";
export const WEB_REPLICAS = 3;

export const VOLUMES = ["data", "uploads"];
const IDENTITY = {
  SERVICE: "{{.Service.Name}}",
  SLOT: "{{.Task.Slot}}",
  TASK: "{{.Task.ID}}",
  NODE: "{{.Node.Hostname}}",
};

export class Shop {
  readonly #cluster: TestCluster;
  /** All containers mount this folder. It is not on the small disks of the nodes. */
  readonly #shared: string;
  readonly #bootedAt = Math.round(Date.now() - uptime() * 1_000);

  constructor(cluster: TestCluster) {
    this.#cluster = cluster;
    this.#shared = join(cluster.layout.dir, "shop");
    for (const folder of ["journals", "broken"]) mkdirSync(join(this.#shared, folder), { recursive: true });
    copyFileSync(join(import.meta.dirname, "program.sh"), join(this.#shared, "program.sh"));
  }

  /** JSON is YAML too. */
  stackFile(release: string, hasPolicy: boolean): string {
    const update_config = { monitor: "2s", failure_action: "rollback" };
    const service = (role: string, ...volumes: string[]) => ({
      image: IMAGE,
      command: ["sh", "/shared/program.sh", role],
      environment: IDENTITY,
      volumes: [
        { type: "bind", source: this.#shared, target: "/shared", "x-same-on-all-nodes": true },
        ...volumes.map((name) => `${name}:/volumes/${name}`),
      ],
      secrets: [SECRET],
      stop_grace_period: "3s",
      deploy: { update_config },
    });
    const environment = { ...IDENTITY, RELEASE: release };
    // Checks fail while the agent can't open files. That must not end the database.
    const healthcheck = { test: ["CMD", "test", "-e", "/dev/shm/ready"], interval: "1s", retries: 100 };
    const services = {
      db: { ...service("db", "data"), healthcheck },
      migrate: {
        ...service("migrate"),
        environment,
        restart: "no",
        depends_on: { db: { condition: "service_healthy" } },
        deploy: {},
      },
      app: {
        ...service("app", "uploads"),
        environment,
        depends_on: { migrate: { condition: "service_completed_successfully" } },
      },
      web: {
        ...service("web"),
        environment,
        deploy: { replicas: WEB_REPLICAS, update_config },
        "x-policy": hasPolicy ? { allow_from: [{ from: "app" }] } : undefined,
      },
      monitor: { ...service("monitor"), secrets: [], deploy: { mode: "global", update_config } },
    };
    const volumes = Object.fromEntries(VOLUMES.map((name) => [name, {}]));
    return JSON.stringify({ services, volumes, secrets: { [SECRET]: { external: true } } });
  }

  /** The arguments of `service create` for a job that reads these volumes. */
  backupJob(volumes: readonly string[]): string {
    return [
      "--mode replicated-job",
      ...Object.entries(IDENTITY).map(([name, value]) => `--env ${name}=${value}`),
      `--mount type=bind,source=${this.#shared},target=/shared,same-on-all-nodes`,
      ...volumes.map((name) => `--mount type=volume,source=shop_${name},target=/volumes/${name},readonly`),
      `${IMAGE} sh /shared/program.sh backup`,
    ].join(" ");
  }

  /** Makes the migrations of this release fail, by a cause outside of the cluster. Returns a function that removes it. */
  breakMigration(release: string): () => void {
    const file = join(this.#shared, "broken", release);
    writeFileSync(file, "");
    return () => rmSync(file);
  }

  containers(): Container[] {
    const folder = join(this.#shared, "journals");
    return readdirSync(folder)
      .flatMap((name) => parseJournal(readFileSync(join(folder, name), "utf8"), this.#bootedAt) ?? [])
      .sort((a, b) => a.startedAt - b.startedAt);
  }

  /** Reads the volumes on the hosts, without their agents. */
  folders(): VolumeFolder[] {
    return this.#cluster.layout.nodes.flatMap(({ name: node, dir }) =>
      VOLUMES.flatMap((volume) => {
        const folder = join(dir, "data/volumes", `shop_${volume}`, "_data");
        const script = `[ -d "$1" ] || exit 0; echo "$(cat "$1/mark")"; cat "$1/records" || true`;
        const text = this.#cluster.onHost(node, "sh", "-c", script, "sh", folder);
        const [mark = "", ...records] = text.split("\n");
        return text === "" ? [] : [{ node, volume, mark, records }];
      }),
    );
  }
}
