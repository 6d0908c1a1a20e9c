// The bind mounts in which tasks may keep data.

import type { TaskSpec } from "#proto/gen/types.ts";

/** Sockets and facts of the host, which each node has, although files often mount them without `ro`. */
const OF_HOST =
  /^\/((var\/)?run|dev|proc|sys|lib\/modules|etc\/(localtime|timezone|hostname|machine-id))(\/|$)|\.sock$/;

/** The sources of the bind mounts in which tasks may keep data. */
export const dataBinds = (spec: TaskSpec | undefined): string[] =>
  (spec?.container?.mounts ?? []).flatMap(({ type, source, readOnly }) =>
    type === "bind" && !readOnly && !OF_HOST.test(source) ? source : [],
  );
