// Holds a cluster of the previous release against changed-defaults.ts, and remembers which changes the user has accepted.

import { createHash } from "node:crypto";
import { Readable } from "node:stream";
import { undefinedIfMissing } from "#base/errors.ts";
import { compareVersions, RELEASE } from "#base/version.ts";
import { retried } from "#client/retry.ts";
import type { Node, Service, Task } from "#proto/gen/types.ts";
import { imageVolumesFor } from "#proto/model/data.ts";
import { isRunning, isStandalone } from "#proto/model/task.ts";
import type { Cli, NodeLocal, RemoteHost } from "#tsctl/cli.ts";
import { type ChangedDefault, changedDefaults } from "#tsctl/cluster/changed-defaults.ts";
import { limited } from "#tsctl/cluster/upgrade-health.ts";
import type { Hosts } from "#tsctl/cluster/upgrade-hosts.ts";
import { type ClusterState, versionOf } from "#tsctl/cluster/upgrade-plan.ts";

/** Whether this version brings the defaults of this release to one of the nodes. */
export const bringsNewDefaults = (version: string, pending: readonly Node[]): boolean =>
  compareVersions(version, RELEASE) >= 0 && pending.some((node) => compareVersions(versionOf(node), RELEASE) < 0);

const imageOf = ({ spec }: Task): string => spec!.container!.imageDigest || spec!.container!.image;

const declaredVolumes = async (local: NodeLocal, ref: string): Promise<string[]> => {
  const image = await undefinedIfMissing(local.inspectImage({ ref }, limited()));
  const { config } = JSON.parse(image?.config ?? "{}") as { config?: { Volumes?: object | null } | null };
  return Object.keys(config?.Volumes ?? {}).map((path) => path.replace(/\/+$/, ""));
};

/** The paths of VOLUME by image. Only nodes know them, so one is asked for each image that runs. */
const readImages = async (hosts: Hosts, nodes: readonly Node[], tasks: readonly Task[]) => {
  const declared = new Map<string, readonly string[]>();
  const byNode = Map.groupBy(tasks, ({ nodeId }) => nodeId);
  for (const node of nodes) {
    const unknown = new Set((byNode.get(node.id) ?? []).map(imageOf).filter((ref) => !declared.has(ref)));
    if (unknown.size === 0) continue;
    await hosts.on(node, async ({ remote }) => {
      const local = await remote.local();
      for (const ref of unknown) declared.set(ref, await declaredVolumes(local, ref));
    });
  }
  return declared;
};

/** @param nodes those that may be asked */
export const readChanges = async (
  cli: Cli,
  hosts: Hosts,
  { quorum }: ClusterState,
  nodes: readonly Node[],
): Promise<ChangedDefault[]> => {
  const [{ services }, { tasks }] = await retried(cli, async () => {
    const control = await cli.control();
    return Promise.all([
      control.listServices({ filters: [] }, limited()),
      control.listTasks({ filters: [] }, limited()),
    ]);
  });
  const running = tasks.filter((task) => task.serviceId !== "" && isRunning(task));
  const declared = await readImages(hosts, nodes, running);
  const byService = Map.groupBy(running, ({ serviceId }) => serviceId);
  const withImageVolumes = (service: Service): Service => {
    const paths = byService
      .get(service.id)
      ?.flatMap((task) => imageVolumesFor(task, declared.get(imageOf(task)) ?? []));
    return { ...service, data: { name: "", imageVolumes: [...new Set(paths)] } };
  };
  const cluster = quorum.cluster?.spec;
  const listNetworks = async () => (await cli.control()).listNetworks({ filters: [] }, limited());
  const networks = quorum.cluster?.tunnels ? (await retried(cli, listNetworks)).networks : [];
  const tunnelledHostNetwork = networks.find(({ spec }) => spec?.driver === "host")?.id;
  return changedDefaults({
    cluster,
    containers: tasks.filter((task) => isStandalone(task) && isRunning(task)),
    tunnelledHostNetwork,
    services: services.map(({ service }) => withImageVolumes(service!)),
  });
};

/**
 * On a manager's host, so that whoever continues the upgrade finds it. The versions of the nodes don't tell, because a node
 * may have joined with the new one.
 */
const ACCEPTED = "/run/tsctl-upgrade.accepted";

const digestsOf = (changes: readonly ChangedDefault[]): string[] =>
  changes.flatMap(({ change, affected }) =>
    affected.map((each) =>
      createHash("sha256")
        .update(JSON.stringify([change, each]))
        .digest("hex"),
    ),
  );

export const recordAcceptance = async (remote: RemoteHost, changes: readonly ChangedDefault[]): Promise<void> => {
  await remote.run(`cat >${ACCEPTED}`, { input: Readable.from([Buffer.from(digestsOf(changes).join("\n"))]) });
};

export const wereAccepted = async (remote: RemoteHost, changes: readonly ChangedDefault[]): Promise<boolean> => {
  const accepted = new Set((await remote.run(`[ ! -e ${ACCEPTED} ] || cat ${ACCEPTED}`)).split("\n"));
  return digestsOf(changes).every((digest) => accepted.has(digest));
};
