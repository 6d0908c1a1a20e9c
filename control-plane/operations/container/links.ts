// Checks and changes the links of standalone containers on the default network. Links on other networks are only names.

import { TswarmError } from "#base/errors.ts";
import { checkWorkerUpdate } from "#control-plane/operations/networks/worker-limits.ts";
import { homeOf } from "#control-plane/state/keys.ts";
import type { ReadTx, Tx } from "#control-plane/state/types.ts";
import type { NetworkAttachmentConfig, Task } from "#proto/gen/types.ts";
import { hasProcess } from "#proto/model/container.ts";
import { defaultLinks, isDefaultNetwork } from "#specs/container/links.ts";

type Links = readonly (readonly [alias: string, name: string])[];

const withLinks = (tx: ReadTx, { spec }: Task, change: (links: Links) => Links): NetworkAttachmentConfig[] =>
  spec!.networks.map((config) =>
    isDefaultNetwork(tx.get("network", config.target))
      ? { ...config, links: Object.fromEntries(change(Object.entries(config.links))) }
      : config,
  );

/** The networks of a container without the link of this alias. */
export const withoutLink = (tx: ReadTx, task: Task, removed: string): NetworkAttachmentConfig[] =>
  withLinks(tx, task, (links) => links.filter(([alias]) => alias !== removed));

/** The other standalone containers of its node that have a link to a container. */
export const linkingTo = (tx: ReadTx, linked: Task): Task[] =>
  tx.tasksOfNode(homeOf(linked)).filter(({ id, serviceId, spec }) => {
    const hasLink = spec?.networks.some(({ links }) => Object.values(links).includes(linked.name));
    return hasLink && serviceId === "" && id !== linked.id;
  });

/** Gives the links that other containers of its node have to a container its new name. */
export const followRename = (tx: Tx, renamed: Task, newName: string): void => {
  const follow = (links: Links): Links => links.map(([alias, name]) => [alias, name === renamed.name ? newName : name]);
  for (const task of linkingTo(tx, renamed)) {
    const next = { ...task, spec: { ...task.spec!, networks: withLinks(tx, task, follow) } };
    if (task.byWorker) checkWorkerUpdate(next);
    tx.put("task", next);
  }
};

/** Throws `conflict` if a container can't start because a linked one does not run. As in Docker, removed ones are ignored. */
export const checkLinks = (tx: ReadTx, task: Task, nodeId: string): void => {
  const links = defaultLinks(task, { get: (id) => tx.get("network", id) }) ?? {};
  for (const [alias, name] of Object.entries(links)) {
    // The tasks of one slot have the same name.
    const linked = tx.tasksOfNode(nodeId).filter((other) => other.name === name);
    if (linked.length > 0 && !linked.some(hasProcess))
      throw new TswarmError("conflict", `Cannot link to a non running container: /${name} AS /${task.name}/${alias}`);
  }
};
