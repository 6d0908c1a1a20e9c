// Volumes that were lost, or that the managers may overlook.
import type { Cluster } from "#diagnosis/records/cluster.ts";
import { commandLine } from "../command-line.ts";
import { declareKind, type Fault } from "../kind.ts";

const HOUR_MS = 3_600_000;

/** `snapshot` is that of the first volume, or empty. */
type Loss = { service: string; node: string; volumes: readonly string[]; snapshot: string };

const losses = ({ services, about, now }: Cluster, isRecent: boolean): Fault<Loss>[] => {
  const byService = Map.groupBy(about?.losses ?? [], ({ service }) => service);
  return services.flatMap(({ id, name, lostData }) => {
    const recorded = byService.get(name)?.toSorted((a, b) => b.at - a.at) ?? [];
    const [latest] = recorded;
    if (latest === undefined) return [];
    // If a successor is lost too, the record of the first loss stays, but the finding is urgent again.
    const since = Math.max(latest.at, lostData?.at ?? 0);
    const isOld = now - since >= HOUR_MS;
    if (isOld === isRecent) return [];
    const volumes = [...new Set(recorded.map(({ volume }) => volume))];
    const args = { service: name, node: latest.node, volumes, snapshot: latest.snapshot };
    return { args, since, about: ["services", name], concerns: [id] };
  });
};

const restore = (volume: string, snapshot = ""): string =>
  commandLine`tsctl volume restore --snapshot ${snapshot || "latest"} ${volume}`;
const accept = (volume: string): string => commandLine`tsctl volume accept-loss ${volume}`;

export const dataLost = declareKind({
  code: "data_lost",
  severity: "wrong",
  example: { service: "db", node: "node2", volumes: ["data"], snapshot: "3f2a91c0" } as Loss,
  title: ({ service, volumes }) => `${service} has lost the data of volume ${volumes.join(", ")}`,
  text: ({ node, volumes, snapshot }) =>
    `It was on ${node}, which was removed. To restore a snapshot: ${restore(volumes[0]!, snapshot)}. ` +
    `For an archive, use tsctl volume restore --input. To go on with an empty volume or an old copy: ${accept(volumes[0]!)}`,
  remedy: ({ volumes }) => commandLine`tsctl volume ls --filter ${`name=${volumes[0]}`}`,
  find: (cluster) => losses(cluster, true),
});

export const dataLostEarlier = declareKind({
  ...dataLost,
  code: "data_lost_earlier",
  severity: "advice",
  find: (cluster) => losses(cluster, false),
});

const nameOf = ({ nodes }: Cluster, nodeId: string): string => nodes.find(({ id }) => id === nodeId)?.name ?? nodeId;

export const volumeMissing = declareKind({
  code: "volume_missing",
  severity: "wrong",
  example: { volume: "data", node: "node2" },
  title: ({ volume, node }) => `The files of volume ${volume} are missing on ${node}`,
  text: ({ volume }) =>
    "No command has removed them, so no task starts without them. If they are on another disk, mount it. If a disk covers them, unmount it. " +
    `To restore a snapshot: ${restore(volume)}. To go on with what the folder has now: ${accept(volume)}`,
  remedy: ({ volume }) => commandLine`tsctl volume ls --filter ${`name=${volume}`}`,
  find: (cluster) =>
    (cluster.about?.missingVolumes ?? []).map(({ name, nodeId, since }) => {
      const node = nameOf(cluster, nodeId);
      return { args: { volume: name, node }, since, about: ["nodes", node], concerns: [nodeId] };
    }),
});

export const volumesUnknown = declareKind({
  code: "volumes_unknown",
  severity: "advice",
  example: { node: "node2" },
  title: ({ node }) => `The managers don't know all volumes of ${node}`,
  text: () =>
    "It has too many. An unknown volume is not saved, and a task may get an empty one instead. " +
    "Remove those that you no longer need",
  remedy: ({ node }) => commandLine`tsctl volume ls --filter ${`node=${node}`} --filter dangling=true`,
  find: (cluster) =>
    (cluster.about?.nodesWithUnknownVolumes ?? []).map((nodeId) => {
      const node = nameOf(cluster, nodeId);
      return { args: { node }, since: 0, about: ["nodes", node], concerns: [nodeId] };
    }),
});
