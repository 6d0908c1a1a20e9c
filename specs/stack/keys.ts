// The keys of a stack file, except those of a service (`service-keys.ts`): supported keys, keys that are ignored as in
// Docker, and refused keys with their remedy. They are documented in docs/reference/stack-files.md, which a test
// compares with these tables.
import { RETENTION_KEYS } from "#specs/backup-policy.ts";
import { ROUTE_KEYS } from "#specs/route/text.ts";
import { keys } from "#specs/stack/key-set.ts";

export const FILE = keys(
  "the file",
  ["version", "name", "include", "services", "networks", "volumes", "secrets", "configs"],
  {
    refused: { models: "Run the model in a service" },
  },
);

export const INCLUDE = keys("include", ["path", "project_directory", "env_file"]);
export const EXTENDS = keys("extends", ["service", "file"]);
export const DEPENDENCY = keys("depends_on", ["condition", "required", "restart"]);

export const ENV_FILE = keys("env_file", ["path", "required", "format"]);

export const DEVICE = keys("devices", ["source", "target", "permissions"]);

export const DISK_RATE = keys("limits of disks", ["path", "rate"]);

export const GPU = keys("gpus", ["driver", "count", "device_ids", "capabilities"], { ignored: ["options"] });

export const GENERIC_RESOURCE = keys("generic_resources", ["discrete_resource_spec"]);
export const DISCRETE_RESOURCE = keys("discrete_resource_spec", ["kind", "value"]);

export const HOOK = keys("post_start and pre_stop", ["command", "user", "privileged", "working_dir", "environment"]);

export const ULIMIT = keys("ulimits", ["soft", "hard"]);

export const SHARED_FILE = keys(
  "secrets and configs",
  ["name", "external", "file", "environment", "content", "template_driver", "labels"],
  {
    refused: {
      driver: "Remove it: the managers keep them",
      driver_opts: "Remove it: the managers keep them",
    },
  },
);
export const USED_FILE = keys("secrets and configs of a service", [
  ...["source", "target", "uid", "gid", "mode", "x-signal"],
]);

export const PREFERENCE = keys("deploy.placement.preferences", ["spread"]);

export const VOLUME = keys("a volume", ["name", "external", "driver", "driver_opts", "labels", "x-backup"]);
export const BACKUP = keys("x-backup", ["schedule", "keep", "consistent", "before"]);
export const RETENTION = keys("keep of x-backup", RETENTION_KEYS);

export const MOUNT = keys(
  "volumes of a service",
  [
    "type",
    "source",
    "target",
    "read_only",
    "bind",
    "image",
    "tmpfs",
    "volume",
    "x-ship",
    "x-same-on-all-nodes",
    "x-backup",
  ],
  { ignored: ["consistency"] },
);
export const BIND = keys("bind", ["propagation", "recursive", "create_host_path"], { ignored: ["selinux"] });
export const MOUNTED_VOLUME = keys("volume", ["nocopy", "subpath", "labels"]);
export const MOUNTED_IMAGE = keys("image", ["subpath"]);
export const TMPFS = keys("tmpfs of volumes", ["size", "mode"]);

export const PORT = keys("ports", ["target", "published", "protocol", "mode", "host_ip", "name"], {
  ignored: ["app_protocol"],
});

export const ROUTE = keys("x-ports", ROUTE_KEYS);

export const ATTACHMENT = keys(
  "networks of a service",
  ["aliases", "ipv4_address", "ipv6_address", "mac_address", "interface_name", "gw_priority", "driver_opts"],
  { ignored: ["priority"], refused: { link_local_ips: "Remove it, and use ipv4_address or ipv6_address" } },
);

export const NETWORK = keys("a network", [
  "name",
  "external",
  "driver",
  "driver_opts",
  "attachable",
  "internal",
  "enable_ipv4",
  "enable_ipv6",
  "labels",
  "ipam",
  "x-policy",
]);
export const NETWORK_POLICY = keys("x-policy of a network", ["default"]);
export const RULE_FROM = keys("allow_from", ["from", "ports"]);
export const RULE_TO = keys("allow_to", ["to", "ports"]);
export const EXTERNAL = keys("external", ["name"]);
export const IPAM = keys("ipam", ["driver", "config"], { ignored: ["options"] });
export const IPAM_CONFIG = keys("ipam.config", ["subnet", "gateway", "ip_range", "aux_addresses"]);
