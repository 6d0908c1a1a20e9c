// How tsctl reaches the host of a node over SSH.
import { isSshHost } from "#tsctl/context.ts";

/** Accepts what users pass to `ssh`, such as "root@192.0.2.1". */
export const sshHost = (given: string): string => (isSshHost(given) ? given : `ssh://${given}`);
