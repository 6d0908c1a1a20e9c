// What the finding about a node that is down says of the snapshots of its volumes.

import type { Cluster, Node } from "#diagnosis/records/cluster.ts";
import { count } from "#diagnosis/records/text.ts";
import { commandLine } from "./command-line.ts";

const MOST_SHOWN = 3;

/**
 * How to restore each saved volume that a service needs. There is nothing to restore while the host answers, and its tasks go on.
 * @param waiting the names of the services whose tasks wait for the node
 */
export const restoresFor = (node: Node, waiting: readonly string[], { about, services }: Cluster): string[] => {
  const saved = about?.stranded?.filter((each) => each.node === node.id) ?? [];
  if (saved.length === 0 || node.silence === "host answers") return [];
  // The tasks of a silent node have no replacements yet.
  const held = node.silence ? services.filter(({ id }) => node.tasks.some(({ service }) => service === id)) : [];
  const needing = new Set([...waiting, ...held.map(({ name }) => name)]);
  const removal = node.silence ? commandLine`tsctl node rm --force ${node.ref}, then ` : "";
  return saved
    .filter(({ owners }) => owners.some((service) => needing.has(service)))
    .map(({ volume, snapshot, at }) => {
      const restore = commandLine`tsctl volume restore --snapshot ${snapshot} ${volume}`;
      return `${volume} as of ${new Date(at).toISOString().slice(0, 19)}Z with ${removal}${restore}`;
    });
};

export const restoresText = (restores: readonly string[]): string => {
  if (restores.length === 0) return "";
  const shown = restores.slice(0, MOST_SHOWN);
  if (restores.length > MOST_SHOWN)
    shown.push(`${count(restores.length - MOST_SHOWN, "other volume")} of tsctl backup ls`);
  return `. If the data is lost for good, you can give up the writes since its last backup, and restore ${shown.join("; ")}`;
};
