// Looks up the fields of templates. An object may have several views: tsctl's own JSON, and its translation to Docker's JSON. The
// first view that has a field wins, so one template can mix paths of both.
import { ownValue } from "#base/own-value.ts";
import { splitPair } from "#specs/quantities.ts";

/**
 * Further names of our fields, which apply last. Most lead from one of Docker's objects back to ours, for the fields that Docker
 * lacks or leaves out when they are empty. An empty path is the object itself.
 */
const SYNONYMS: Readonly<Record<string, readonly string[]>> = {
  name: ["annotations.name", "spec.annotations.name", "description.hostname"],
  labels: ["annotations.labels", "spec.annotations.labels"],
  created: ["meta.createdAt"],
  version: ["meta"],
  state: ["status"],
  status: ["state"],
  config: ["subnets", "spec.container"],
  cmd: ["args"],
  mounts: ["spec.container.mounts"],
  networksettings: [""],
  networks: ["attachments"],
  tasktemplate: ["task"],
  containerspec: ["container"],
  logdriver: ["container.logging"],
  resources: [""],
  maxreplicas: ["maxReplicasPerNode"],
  restartpolicy: ["restart"],
  updateconfig: ["update"],
  rollbackconfig: ["rollback"],
  mode: [""],
  replicated: [""],
  endpoint: [""],
  endpointspec: [""],
  virtualips: ["vips"],
  addr: ["ipv4"],
  publishedport: ["published"],
  targetport: ["target"],
  publishmode: ["mode"],
  destination: ["target"],
  ipaddress: ["ipv4"],
  globalipv6address: ["ipv6"],
  ipv4address: ["ipv4"],
  ipv6address: ["ipv6"],
  macaddress: ["mac"],
  architecture: ["arch"],
  platform: [""],
  engine: [""],
  managerstatus: ["manager"],
  ipam: [""],
  containers: ["tasks"],
  swarm: [""],
};

const isObject = (value: unknown): value is Readonly<Record<string, unknown>> =>
  typeof value === "object" && value !== null;

/** A list with the field, or an empty one. In a list of NAME=value, each variable is a field. */
const child = (value: unknown, name: string): unknown[] => {
  if (!isObject(value)) return [];
  const variables = Array.isArray(value) ? value.filter((item) => typeof item === "string" && item.includes("=")) : [];
  const found = [...Object.entries(value), ...variables.map(splitPair)].find(
    ([key]) => key.toLowerCase() === name.toLowerCase(),
  );
  return found === undefined ? [] : [found[1]];
};

const at = (value: unknown, path: string): unknown[] =>
  path === "" ? [value] : path.split(".").reduce((found, name) => child(found[0], name), [value]);

/** Docker's view of a container may lack the ingress network, so positions don't match. */
const onSameNetwork = (item: unknown, attachments: readonly unknown[]): unknown[] =>
  attachments.filter((own) => isObject(item) && isObject(own) && own.networkId && own.networkId === item.NetworkID);

/** Finds only the fields of the value itself. Throws for others, and for Env, which Docker has as a list. */
export const ownField = (value: unknown, name: string): unknown => {
  const found = child(value, name);
  if (found.length === 0 || name === "Env") throw new Error(`.${name} is not our own field`);
  return found[0];
};

/** Returns the function that finds a field in `root` or below. It throws an Error with the known fields if there is none. */
export const fieldFinder = (root: unknown, translation: object = {}) => {
  const viewsOf = new Map<unknown, readonly unknown[]>([[root, [root, translation]]]);

  const remember = (value: unknown, views: readonly unknown[]): void => {
    if (!isObject(value) || viewsOf.has(value)) return;
    viewsOf.set(value, views);
    // `range` and `index` reach items without a name. Where Docker has a mapping for our list, it has the same order.
    if (!views.some(Array.isArray)) return;
    const items = Object.values(value);
    const lists = views.filter(isObject).map(Object.values);
    for (const [i, item] of items.entries()) {
      const same = lists.flatMap((list) => (list.length === items.length ? [list[i]] : onSameNetwork(item, list)));
      remember(item, same);
    }
  };

  return (value: unknown, name: string): unknown => {
    const views = viewsOf.get(value) ?? [value];
    const paths = [name, ...(ownValue(SYNONYMS, name.toLowerCase()) ?? [])];
    const found = paths.flatMap((path) => views.flatMap((view) => at(view, path)));
    if (found.length === 0) {
      // Fields of a missing object are empty: a service that was never updated has no {{.UpdateStatus.State}}.
      if (views.some((view) => view === undefined || view === null)) return undefined;
      const known = [...new Set(views.filter(isObject).flatMap(Object.keys))].map((key) => `.${key}`);
      throw new Error(`there is no field .${name}.${known.length > 0 ? ` Known fields: ${known.join(" ")}` : ""}`);
    }
    // Docker has null for some empty lists.
    const field = found[0] ?? found.find(Array.isArray);
    // Docker has a list of NAME=value.
    if (name === "Env" && isObject(field) && !Array.isArray(field))
      return Object.entries(field).map((pair) => pair.join("="));
    // These have no prefix length in Docker.
    if (/^(IP|GlobalIPv6)Address$/i.test(name) && typeof field === "string") return field.split("/")[0];
    remember(field, found);
    return field;
  };
};
