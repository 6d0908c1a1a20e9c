// Links of containers, from before there were networks with names: the linked container gets another name. On the default network
// the name is in /etc/hosts too and follows the container, and its variables are passed on.

import type { Network, Task } from "#proto/gen/types.ts";
import { defaultHostname } from "#proto/model/container-id.ts";
import { hostsLine } from "#specs/container/etc-fields.ts";
import { expandExposed } from "#specs/network/exposed-ports.ts";
import { protocolName } from "#specs/network/ports.ts";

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

type Networks = Pick<ReadonlyMap<string, Network>, "get">;

/** Whether containers without networks get this one. */
export const isDefaultNetwork = (network: Network | undefined): boolean =>
  network?.predefined === true && network.spec?.driver === "bridge";

/** The links of a standalone container on the default network: the names of the containers by alias. Undefined if it is not there. */
export const defaultLinks = ({ serviceId, spec }: Task, networks: Networks): Record<string, string> | undefined =>
  serviceId === "" ? spec?.networks.find(({ target }) => isDefaultNetwork(networks.get(target)))?.links : undefined;

/** The addresses of a container on the default network, without prefix lengths. IPv4 comes first. */
export const linkAddresses = ({ attachments }: Task, networks: Networks): string[] => {
  const { ipv4 = "", ipv6 = "" } = attachments.find(({ networkId }) => isDefaultNetwork(networks.get(networkId))) ?? {};
  return [ipv4, ipv6].filter((address) => address !== "").map((address) => address.split("/", 1)[0]!);
};

export type Link = {
  readonly alias: string;
  readonly linked: Task;
  /** From `linkAddresses`. */
  readonly addresses: readonly string[];
};

/** The lines of /etc/hosts for a link. */
export const linkHosts = ({ alias, linked, addresses }: Link): string[] => {
  const hostname = linked.spec!.container!.hostname || defaultHostname(linked);
  const names = [alias, hostname, ...(linked.name === alias ? [] : [linked.name])];
  return addresses.map((address) => hostsLine(address, names));
};

/** Such as DB_PORT_5432_TCP_ADDR. GitLab Runner waits for the services of a job with them. */
const portVariables = (
  prefix: string,
  { linked, addresses }: Link,
  imagePorts: readonly string[],
): Record<string, string> => {
  const [address] = addresses;
  if (address === undefined) return {};
  const variables: Record<string, string> = {};
  const ports = [...expandExposed([...imagePorts, ...linked.spec!.container!.exposedPorts])];
  for (const port of [...ports, ...linked.requestedPorts].sort((a, b) => a.target - b.target)) {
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
 * The variables that describe a linked container, as NAME=value. Those of its ports are missing while it has no address.
 * @param owner the name of the container that has the link
 * @param imagePorts the ports that the image of the linked container exposes, such as "80/tcp"
 * @param env all variables of the linked container
 */
export const linkVariables = (
  owner: string,
  link: Link,
  imagePorts: readonly string[],
  env: readonly string[],
): string[] => {
  const prefix = link.alias.toUpperCase().replace(/[^A-Z0-9]/g, "_");
  return [
    ...Object.entries(portVariables(prefix, link, imagePorts)).map(([name, value]) => `${name}=${value}`),
    `${prefix}_NAME=/${owner}/${link.alias}`,
    ...env.filter((line) => !/^(HOME|PATH)=/.test(line)).map((line) => `${prefix}_ENV_${line}`),
  ];
};
