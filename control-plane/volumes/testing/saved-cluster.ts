// A fake cluster with a repository for backups, whose nodes report the volumes that a test gives them.
import { createFile } from "#control-plane/operations/secrets/files.ts";
import { operatedCluster } from "#control-plane/operations/testing/operated-cluster.ts";
import { type BackupSettings, Cluster, type DeepPartial, type ServiceSpec, SharedFileSpec } from "#proto/gen/types.ts";

type Settings = DeepPartial<ServiceSpec>;

export const using = (names: readonly string[], more: Settings = {}): Settings => {
  const mounts = names.map((source, i) => ({ type: "volume", source, target: `/${i}` }));
  return { ...more, task: { ...more.task, container: { mounts } } };
};

export const savedCluster = (nodes: number) => {
  const cluster = operatedCluster(nodes);
  cluster.run((tx) => {
    const secret = { annotations: { name: "restic" }, secret: true, data: Buffer.from("RESTIC_PASSWORD=x") };
    createFile(tx, cluster.ctx, { spec: SharedFileSpec.fromPartial(secret) });
    const before = tx.cluster() ?? Cluster.fromPartial({ id: "cluster", spec: {} });
    const backup = { repository: "/backups", secret: "restic", schedule: "", isUnscheduled: true };
    tx.put("cluster", { ...before, spec: { ...before.spec!, backup } });
  });
  return {
    ...cluster,
    configure(settings: Partial<BackupSettings>): void {
      cluster.run((tx) => {
        const { spec, ...rest } = tx.cluster()!;
        tx.put("cluster", { ...rest, spec: { ...spec!, backup: { ...spec!.backup!, ...settings } } });
      });
    },
    /** @param owners by volume, such as "db.1". Empty: it has none */
    report(id: string, owners: Readonly<Record<string, string>>): void {
      const volumeOwners = Object.entries(owners).flatMap(([volume, owner]) => {
        const [service = "", slot] = owner.split(".");
        return owner === "" ? [] : { volume, service, slot: Number(slot) };
      });
      cluster.changeNode(id, (node) => ({
        ...node,
        description: { ...node.description!, volumes: Object.keys(owners), volumeOwners },
      }));
    },
    /** The nodes of the running tasks, by slot. */
    nodesOf: (name: string): string[] =>
      cluster
        .running(name)
        .sort((a, b) => a.slot - b.slot)
        .map(({ nodeId }) => nodeId),
  };
};
