// The keys of a service in a stack file. The supported ones come from the table of settings.

import { SETTINGS } from "#specs/settings/table.ts";
import { type Keys, keys } from "#specs/stack/key-set.ts";
import { fields, isNothing, type Value } from "#specs/stack/reader.ts";

/** Keys of Compose with the same meaning as a key of `deploy`, which has more weight. */
export const SHORT_KEYS: Readonly<Record<string, string>> = {
  "deploy.replicas": "scale",
  "deploy.resources.limits.cpus": "cpus",
  "deploy.resources.limits.memory": "mem_limit",
  "deploy.resources.limits.pids": "pids_limit",
  "deploy.resources.reservations.devices": "gpus",
  "deploy.resources.reservations.memory": "mem_reservation",
};

/** The supported keys of the mapping at `path`, such as "limits" and "reservations" for "deploy.resources". */
const keysBelow = (path: string): string[] => {
  const start = path === "" ? "" : `${path}.`;
  const found = SETTINGS.flatMap(({ stack }) =>
    stack?.startsWith(start) ? [stack.slice(start.length).split(".")[0]!] : [],
  );
  return [...new Set(found)];
};

const below = (path: string, rest: Pick<Keys<string>, "ignored" | "refused"> = {}): [string, Keys<string>] => [
  path,
  keys(path, keysBelow(path), rest),
];

/** The keys that are not settings. */
const OWN_KEYS = [
  "build",
  "container_name",
  "cpu_period",
  "cpu_quota",
  "depends_on",
  "domainname",
  "env_file",
  "extends",
  "isolation",
  "label_file",
  "links",
  "mac_address",
  "network_mode",
  "platform",
  "profiles",
  "restart",
  "runtime",
  "stdin_open",
  "use_api_socket",
  "volumes_from",
];

const NO_REAL_TIME = "Remove it, and use cpus or cpu_shares";

/** The keys of each mapping, by its path relative to the service. */
export const SERVICE_KEYS: Readonly<Record<string, Keys<string>>> = {
  "": keys("a service", [...keysBelow(""), ...OWN_KEYS, ...Object.values(SHORT_KEYS)], {
    ignored: [
      "annotations",
      "attach",
      "cpu_count",
      "cpu_percent",
      "develop",
      "expose",
      "oom_kill_disable",
      "pull_refresh_after",
    ],
    refused: {
      cgroup_parent: "Remove it, and set limits in deploy.resources",
      cgroupns_mode: "Write cgroup instead",
      cpu_rt_period: NO_REAL_TIME,
      cpu_rt_runtime: NO_REAL_TIME,
      credential_spec: "Remove it: it is only for containers of Windows",
      external_links: "Remove it. Attach both services to one network, and give the other one `aliases` there",
      models: "Run the model in a service",
      pre_start:
        "Move it to a service with `deploy: { mode: replicated-job }`, and name that job in depends_on with `condition: service_completed_successfully`",
      storage_opt: "Remove it: the files of a container have no limit of size",
      provider: "Run the program in a container",
    },
  }),
  ...Object.fromEntries([
    below("blkio_config", { ignored: ["weight", "weight_device"] }),
    below("logging"),
    below("x-policy"),
    below("healthcheck"),
    below("deploy"),
    below("deploy.resources"),
    below("deploy.resources.limits"),
    below("deploy.resources.reservations"),
    below("deploy.restart_policy"),
    below("deploy.update_config"),
    below("deploy.rollback_config"),
    below("deploy.placement"),
  ]),
};

/**
 * Returns a function that finds the value at a path in the service, or that of the short key. The first access to a
 * mapping also checks its keys and refuses unknown ones.
 */
export const lookUp = (service: Value) => {
  const mappings = new Map<string, Partial<Record<string, Value>>>();
  const at = (path: string): Value | undefined => {
    const dot = path.lastIndexOf(".");
    const parent = path.slice(0, Math.max(dot, 0));
    const known = mappings.get(parent) ?? fields(parent === "" ? service : at(parent), SERVICE_KEYS[parent]!);
    mappings.set(parent, known);
    const value = known[path.slice(dot + 1)];
    const short = SHORT_KEYS[path] === undefined ? undefined : at(SHORT_KEYS[path]);
    if (isNothing(short)) return value;
    if (isNothing(value)) return short.node.kind === "text" && short.node.text === UNLIMITED ? undefined : short;
    short.found.ignored.add(`${SHORT_KEYS[path]} (${path} is used instead)`);
    return value;
  };
  return at;
};

/** In `pids_limit` and similar keys. */
const UNLIMITED = "-1";

export type LookUp = ReturnType<typeof lookUp>;
