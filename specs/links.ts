// Links of containers, from before there were networks with names: the linked container gets another name, and its variables are
// passed on.
import { TswarmError } from "#base/errors.ts";
import type { Task, TaskSpec } from "#proto/gen/types.ts";
import { parseExposed } from "#specs/exposed-ports.ts";
import { protocolName } from "#specs/ports.ts";
import { containerState } from "#specs/standalone-container.ts";

/**
 * Reads links such as "CONTAINER:ALIAS", also those from Docker's description of a container: "/CONTAINER:/OWN-NAME/ALIAS".
 * Returns the containers by alias.
 */
export const parseLinks = (links: readonly string[]): Record<string, string> =>
  Object.fromEntries(
    links.map((link) => {
      const [name = "", alias = name] = link.split(":");
      return [alias.replace(/^.*\//, ""), name.replace(/^\//, "")];
    }),
  );

/** Such as DB_PORT_5432_TCP_ADDR. GitLab Runner waits for the services of a job with them. */
const portVariables = (prefix: string, task: Task, imagePorts: readonly string[]): Record<string, string> => {
  const address = task.attachments.find(({ ipv4 }) => ipv4 !== "")?.ipv4.split("/")[0];
  if (address === undefined) return {};
  const variables: Record<string, string> = {};
  const ports = [...imagePorts, ...task.spec!.container!.exposedPorts].flatMap((text) => parseExposed(text) ?? []);
  for (const port of ports.sort((a, b) => a.target - b.target)) {
    const protocol = protocolName(port.protocol);
    const name = `${prefix}_PORT_${port.target}_${protocol.toUpperCase()}`;
    const url = `${protocol}://${address}:${port.target}`;
    variables[`${prefix}_PORT`] ??= url;
    Object.assign(variables, {
      [name]: url,
      [`${name}_ADDR`]: address,
      [`${name}_PORT`]: String(port.target),
      [`${name}_PROTO`]: protocol,
    });
  }
  return variables;
};

/**
 * The variables that describe a linked container on the default network. Those of its ports are missing while it has no address.
 * @param imagePorts the ports that its image exposes, such as "80/tcp"
 */
export const linkVariables = (alias: string, linked: Task, imagePorts: readonly string[]): Record<string, string> => {
  const prefix = alias.toUpperCase().replace(/[^A-Z0-9]/g, "_");
  const variables = portVariables(prefix, linked, imagePorts);
  variables[`${prefix}_NAME`] = `/${linked.name}/${alias}`;
  for (const [key, value] of Object.entries(linked.spec!.container!.env)) variables[`${prefix}_ENV_${key}`] = value;
  return variables;
};

/** Throws `conflict` unless a linked container runs. On the default network it must, when the other one starts. */
export const checkLinkedRuns = (alias: string, linked: Task): void => {
  if (containerState(linked) !== "running")
    throw new TswarmError("conflict", `Cannot link to a non running container: /${linked.name} AS ${alias}`);
};

/** Whether the links of a new container have variables. On other networks than the default one, a link is only a name. */
export const hasLinkVariables = ({ networks }: TaskSpec): boolean => networks[0]?.target === "bridge";

/** Adds a link to the first network of a new container, with its variables. @param imagePorts see `linkVariables` */
export const addLink = (spec: TaskSpec, alias: string, linked: Task, imagePorts: readonly string[]): void => {
  spec.networks[0]!.links[alias] = linked.name;
  if (hasLinkVariables(spec)) Object.assign(spec.container!.env, linkVariables(alias, linked, imagePorts));
};
