// Translates the fields in errors. The managers name the field of the API that is wrong, but the user knows the flag
// that sets it. `field-names.test.ts` checks all flags.
import { renameFields, type TswarmError } from "#base/errors.ts";
import { fieldNames } from "#specs/settings/flags.ts";

type Names = Readonly<Record<string, string>>;

const NETWORK: Names = {
  "annotations.name": "NAME",
  "annotations.labels": "--label",
  driver: "--driver",
  options: "--opt",
  ipam: "--subnet",
  "ipam.gateway": "--gateway",
  "ipam.range": "--ip-range",
  "ipam.reserved": "--aux-address",
  ipamOptions: "--ipam-opt",
  ipamDriver: "--ipam-driver",
  ipv4: "--ipv4",
  ipv6: "--ipv6",
  internal: "--internal",
  attachable: "--attachable",
  ingress: "--ingress",
  configOnly: "--config-only",
  configFrom: "--config-from",
  policyDefault: "--policy-default",
  node: "--node",
};

/** Secrets and configs. */
const FILE: Names = {
  "annotations.name": "NAME",
  "annotations.labels": "--label",
  data: "FILE",
  templateDriver: "--template-driver",
};

const POOLS: Names = {
  poolsV4: "--default-addr-pool",
  poolsV6: "--default-addr-pool",
  poolV4Prefix: "--default-addr-pool-mask-length",
};

const TUNNELS: Names = { tunnel: "--tunnel", tunnelMtu: "--tunnel-mtu", tunnelSubnet: "--tunnel-subnet" };

const NEW_POLICY: Names = { "task.policy": "--allow-from, --allow-to" };
const CHANGED_POLICY: Names = {
  "task.policy": "--allow-from-add, --allow-to-add",
  "task.policy.allowFrom": "--allow-from-add",
  "task.policy.allowTo": "--allow-to-add",
};

const CONTAINER: Names = {
  ...NEW_POLICY,
  ...fieldNames("run"),
  name: "--name",
  node: "--node",
  "annotations.name": "--name",
  "task.container.openStdin": "--interactive",
  "task.networks.ipv4": "--ip",
  "task.networks.ipv6": "--ip6",
  "task.networks.linkLocal": "--link-local-ip",
  "task.networks.mac": "--mac-address",
  "task.networks.aliases": "--network-alias",
  "task.networks.links": "--link",
  "task.restart": "--restart",
};

/** The flag of each field, by command. Other fields, such as "service" or "node", are already called so in the help. */
const COMMANDS: Readonly<Record<string, Names>> = {
  "service create": { ...fieldNames("service create"), ...NEW_POLICY, "annotations.name": "--name" },
  "service update": {
    ...fieldNames("service update"),
    ...CHANGED_POLICY,
    "task.forceUpdate": "--force",
    rollback: "--rollback",
  },
  "service scale": { replicas: "REPLICAS" },
  run: CONTAINER,
  create: CONTAINER,
  update: { ...CONTAINER, ...CHANGED_POLICY },
  rename: { name: "NAME", "annotations.name": "NAME" },
  ...Object.fromEntries(["stop", "restart", "kill"].map((verb) => [verb, { signal: "--signal" }])),
  "network create": NETWORK,
  "network update": { ...NETWORK, ipam: "--subnet-add", "annotations.labels": "--label-add" },
  "network connect": {
    ipv4: "--ip",
    ipv6: "--ip6",
    aliases: "--alias",
    links: "--link",
    linkLocal: "--link-local-ip",
    mac: "--mac-address",
    interfaceName: "--interface",
    gatewayPriority: "--gw-priority",
    sysctls: "--driver-opt",
  },
  ...Object.fromEntries(
    ["secret", "config"].flatMap((kind) => ["create", "rotate"].map((verb) => [`${kind} ${verb}`, FILE])),
  ),
  "vpn add": {
    name: "NAME",
    "annotations.name": "NAME",
    networks: "--network",
    "task.networks": "--network",
    allowTo: "--allow-to",
    "task.policy": "--allow-to",
    node: "--node",
    lifetimeMs: "--expires",
    publicKey: "--public-key",
  },
  "net flows": { from: "--from", to: "--to", stack: "--stack" },
  "stack deploy": { planId: "--plan-id" },
  "cluster init": { ...POOLS, ...TUNNELS },
  "cluster update": {
    ...POOLS,
    ...TUNNELS,
    allowPrivileged: "--allow-privileged",
    "acme.email": "--acme-email",
    "acme.directory": "--acme-directory",
    "acme.caPem": "--acme-ca",
    "acme.dnsProvider": "--acme-dns",
    "acme.dnsSecret": "--acme-dns-secret",
    "acme.eabSecret": "--acme-eab-secret",
    "trustedProxies.sources": "--trusted-proxy",
    "trustedProxies.proxyProtocol": "--proxy-protocol",
    "floating.hook": "--floating-address-hook",
    floating: "--floating-address",
    "backup.repository": "--backup-repository",
    "backup.secret": "--backup-secret",
    "backup.schedule": "--backup-schedule",
    "backup.checkSchedule": "--backup-check-schedule",
    "backup.keepsAll": "--backup-retention",
    "eventBus.servers": "--event-bus",
    "eventBus.ca": "--event-bus-ca",
  },
  "volume create": { volume: "NAME", driverOpts: "--opt", labels: "--label" },
  "node update": {
    "annotations.labels": "--label-add",
    availability: "--availability",
    drainDeadlineMs: "--deadline",
    acceptHost: "--accept-host",
    role: "--role",
    tunnel: "--tunnel",
    site: "--site",
    publicAddr: "--public-addr",
  },
};

/**
 * The flag that sets a field of the API, such as "--constraint", or the field itself if there is none.
 * @param command such as "service create"
 * @param field such as "task.placement.constraints[1]"
 */
export const flagOf = (command: string, field: string): string => {
  const names = COMMANDS[command.replace(/^container /, "")] ?? {};
  const path = field.replace(/\[\d+\]/g, "").split(".");
  for (let length = path.length; length > 0; length--) {
    const name = names[path.slice(0, length).join(".")];
    if (name !== undefined) return name;
  }
  return field;
};

/** Replaces fields of the API in an error with the flags of the command. */
export const withFlagNames = (error: TswarmError, command: string): TswarmError =>
  renameFields(error, (field) => flagOf(command, field));
