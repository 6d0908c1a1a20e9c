import type { Node } from "#proto/gen/types.ts";

/** The label of a node that says how `tsctl host add` has reached it: [user@]host[:port]. */
export const SSH_LABEL = "tswarm.ssh";

/** The label as an argument of `ssh`. Undefined unless it looks like a host, so it never becomes an option. */
export const sshDestination = (node: Node): string | undefined => {
  const label = node.spec?.annotations?.labels[SSH_LABEL]?.replace(/^ssh:\/\//, "") ?? "";
  if (!/^[\w[][\w.@:[\]-]{0,300}$/.test(label)) return undefined;
  return label.includes(":") ? `ssh://${label}` : label;
};
