// Finds any object by its name, address, image or id.
import type { Cluster } from "#diagnosis/records/cluster.ts";
import { shortImage, taskName } from "#diagnosis/records/text.ts";

export type Found = {
  readonly kind: "view" | "service" | "task" | "node" | "network";
  readonly name: string;
  /** What else it can be found by. */
  readonly text: string;
  readonly id: string;
  readonly path: string;
};

export const findable = (cluster: Cluster, views: readonly Found[]): Found[] => {
  const nodes = new Map(cluster.nodes.map(({ id, name }) => [id, name]));
  const services = new Map(cluster.services.map(({ id, name }) => [id, name]));
  const pathTo = (view: string, name: string | undefined): string =>
    name === undefined ? view : `${view}/${encodeURIComponent(name)}`;
  return [
    ...views,
    ...cluster.services.map(({ id, name, image, addresses }): Found => {
      const text = [shortImage(image), ...Object.values(addresses)].join(" · ");
      return { kind: "service", name, text, id, path: pathTo("services", name) };
    }),
    ...cluster.nodes.map(
      ({ id, name, address }): Found => ({ kind: "node", name, text: address, id, path: pathTo("nodes", name) }),
    ),
    ...cluster.networks.map(
      ({ id, name, subnets }): Found => ({
        ...{ kind: "network", name, text: subnets.join(" "), id },
        path: pathTo("networks", name),
      }),
    ),
    ...cluster.tasks.map(({ id, task, service, node }): Found => {
      const text = [nodes.get(node), Object.values(task.addresses).join(" "), id.slice(0, 12)]
        .filter(Boolean)
        .join(" · ");
      const owner = services.get(service);
      const path = owner === undefined ? pathTo("nodes", nodes.get(node)) : pathTo("services", owner);
      return { kind: "task", name: taskName(task.name), text, id, path };
    }),
  ];
};

/** Undefined if a word does not match. The name counts more than the text, and its start more than the rest. */
const score = ({ name, text, id }: Found, words: readonly string[]): number | undefined => {
  let sum = 0;
  for (const word of words) {
    const at = name.toLowerCase().indexOf(word);
    if (at >= 0) sum += (at === 0 ? 100 : 60) - Math.min(50, name.length);
    else if (text.toLowerCase().includes(word) || id.startsWith(word)) sum += 5;
    else return undefined;
  }
  return sum;
};

const MAX_FOUND = 14;

/** The best matches first. Without words, the first items. */
export const search = (items: readonly Found[], query: string): Found[] => {
  const words = query.toLowerCase().split(/\s+/).filter(Boolean);
  return items
    .flatMap((item) => {
      const points = score(item, words);
      return points === undefined ? [] : [{ item, points }];
    })
    .sort((a, b) => b.points - a.points)
    .slice(0, MAX_FOUND)
    .map(({ item }) => item);
};
