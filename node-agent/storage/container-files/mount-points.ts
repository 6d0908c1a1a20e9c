import { posix } from "node:path";
import { MARKER } from "#node-agent/storage/images/rootfs.ts";
import type { Task } from "#proto/gen/types.ts";

/** Where each container has files of the agent or the kernel. */
const OWN = ["/dev", "/proc", "/sys", "/etc/hosts", "/etc/hostname", "/etc/resolv.conf", "/sbin/docker-init", MARKER];

/** The paths at which something is mounted in a container. In its writable layer, they are empty. */
export const mountPointsOf = ({ spec }: Task): ReadonlySet<string> => {
  const { mounts, secrets, configs } = spec!.container!;
  const shared = [
    ...secrets.map(({ target }) => posix.resolve("/run/secrets", target)),
    ...configs.map(({ target }) => posix.resolve("/", target)),
  ];
  return new Set([...OWN, ...mounts.map(({ target }) => target), ...shared]);
};
