// Stack files mount the sockets of Docker's API by their usual paths. An agent with another run directory, such as a node of
// `make up`, has no files there.
import { existsSync } from "node:fs";
import { join } from "node:path";

const SOCKET_NAMES: ReadonlyMap<string, string> = new Map([
  ["/var/run/docker.sock", "docker.sock"],
  ["/run/docker.sock", "docker.sock"],
  ["/run/tswarm/docker.sock", "docker.sock"],
  ["/run/tswarm/docker-ro.sock", "docker-ro.sock"],
]);

/**
 * The agent's socket that replaces the source of a bind mount, or undefined. Only missing sources are replaced. A folder must not
 * be created for them, because it would keep Docker and other agents from listening there.
 */
export const ownSocketFor = (source: string, runDir: string, exists = existsSync): string | undefined => {
  const name = SOCKET_NAMES.get(source);
  return name === undefined || exists(source) ? undefined : join(runDir, name);
};
