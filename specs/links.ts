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
 * Adds a link to the first network of a new container. On the default network, also adds the variables that describe the linked
 * one, and throws `conflict` if that does not run. On others, a link is only a name: Compose creates all containers before it starts
 * the first one.
 * @param imagePorts the ports that the image of the linked container exposes, such as "80/tcp"
 */
export const addLink = (
  { container, networks }: TaskSpec,
  alias: string,
  linked: Task,
  imagePorts: readonly string[],
): void => {
  networks[0]!.links[alias] = linked.name;
  if (networks[0]!.target !== "bridge") return;
  if (containerState(linked) !== "running")
    throw new TswarmError("conflict", `Cannot link to a non running container: /${linked.name} AS ${alias}`);
  const { env } = container!;
  const prefix = alias.toUpperCase().replace(/[^A-Z0-9]/g, "_");
  Object.assign(env, portVariables(prefix, linked, imagePorts));
  env[`${prefix}_NAME`] = `/${linked.name}/${alias}`;
  for (const [key, value] of Object.entries(linked.spec!.container!.env)) env[`${prefix}_ENV_${key}`] = value;
};
