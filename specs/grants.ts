// What an admin can allow a deployer beyond its stacks. Each kind is a flag of `tsctl user`, such as --allow-port.
import { ownValue } from "#base/own-value.ts";
import { shellWord } from "#base/text/shell-word.ts";
import { matchesWildcard } from "#base/text/wildcard.ts";
import type { Grant } from "#proto/gen/user.ts";
import { CAPABILITIES, plainCapability } from "#specs/container/container.ts";
import { splitName, withLatest } from "#specs/image-filters.ts";

/** The values of --allow-setting. With each of them, a deployer can take over a node or the traffic of other stacks. */
export const SETTING_GRANTS = {
  privileged: "privileged containers and hooks",
  devices: "devices, and generic resources such as GPUs",
  "host-namespaces": "the node's process, IPC, UTS, cgroup and user namespaces",
  unconfined:
    "other profiles of seccomp and AppArmor, unmasked paths, mounts over /proc, /sys and /dev, and annotations for the runtime",
  sysctls: "all sysctls of a container's namespaces",
  priorities: "protection from the OOM killer, and the ulimits nice, rtprio and rttime",
  "volume-options": "volumes with driver options",
  "log-drivers": "the log drivers syslog, gelf and journald",
  "network-options": "macvlan and ipvlan networks, all driver options, and fixed subnets and addresses",
  metadata: "a cloud's metadata service, which has the node's credentials",
} as const;
export type SettingGrant = keyof typeof SETTING_GRANTS;

export type PortGrant = { readonly first: number; readonly last: number; readonly protocol: string };

/** Stands for the ports that the cluster chooses. */
export const RANDOM_PORTS = "random";

/** Reads "8080", "8000-8100" or "53/udp". */
export const parsePortGrant = (text: string): PortGrant | undefined => {
  const [, first, last = first, protocol = "tcp"] = /^(\d{1,5})(?:-(\d{1,5}))?(?:\/(tcp|udp|sctp))?$/.exec(text) ?? [];
  const ports = { first: Number(first), last: Number(last), protocol };
  return ports.first >= 1 && ports.first <= ports.last && ports.last <= 65_535 ? ports : undefined;
};

type Kind = {
  /** For the help, such as "<name>". */
  readonly value: string;
  readonly text: string;
  readonly example: string;
  readonly isValid: (value: string) => boolean;
  readonly normalize?: (value: string) => string;
};

const matches = (pattern: RegExp) => (value: string) => pattern.test(value);
const NAMES = { value: "<name>", isValid: matches(/^[\w.*-]+$/) };

export const GRANT_KINDS = {
  host: {
    value: "<host>",
    text: "allow routes for this host, or for all below a domain",
    example: "*.preview.example.com",
    isValid: matches(/^(\*\.)?[a-z0-9_-]+(\.[a-z0-9_-]+)*$/),
    normalize: (value) => value.toLowerCase(),
  },
  port: {
    value: "<port>",
    text: `allow this published port, a range, or "${RANDOM_PORTS}" ones`,
    example: "8000-8100/udp",
    isValid: (value) => value === RANDOM_PORTS || parsePortGrant(value) !== undefined,
  },
  network: { ...NAMES, text: "allow this network", example: "shared" },
  alias: { ...NAMES, text: "allow this name on the networks of others", example: "api" },
  secret: { ...NAMES, text: "allow this secret in containers and routes", example: "smtp-password" },
  config: { ...NAMES, text: "allow this config in containers", example: "ca-bundle" },
  volume: { ...NAMES, text: "allow mounts of this volume", example: "uploads" },
  image: {
    value: "<image>",
    text: "allow this image of the nodes, or pull it with their credentials",
    example: "localhost/base:*",
    isValid: matches(/^[\w.:/*-]+$/),
  },
  label: {
    value: "<key=value>",
    text: "allow this label, which a policy or proxy of others trusts",
    example: "role=monitoring",
    isValid: matches(/^[^\p{Cc}]+$/u),
  },
  bind: {
    value: "<path>",
    text: "allow bind mounts of exactly this path; add :ro for read-only ones",
    example: "/srv/shop:ro",
    isValid: matches(/^\/[^\p{Cc}{]*$/u),
  },
  cap: {
    value: "<capability>",
    text: "allow this capability",
    example: "NET_ADMIN",
    isValid: (value) => CAPABILITIES.has(value),
    normalize: plainCapability,
  },
  setting: {
    value: "<name>",
    text: `allow settings that give power over nodes: ${Object.keys(SETTING_GRANTS).join(", ")}`,
    example: "devices",
    isValid: (value) => Object.hasOwn(SETTING_GRANTS, value),
  },
} as const satisfies Readonly<Record<string, Kind>>;
export type GrantKind = keyof typeof GRANT_KINDS;

export const kindOfGrant = (kind: string): Kind | undefined => ownValue<Kind>(GRANT_KINDS, kind);

export const normalizeGrant = ({ kind, value }: Grant): Grant => ({
  kind,
  value: kindOfGrant(kind)?.normalize?.(value) ?? value,
});

/** Such as "--allow-port 8080". */
export const grantFlag = ({ kind, value }: Grant): string => `--allow-${kind} ${shellWord(value)}`;

/** A pattern without a tag stands for all tags. Whoever could name images by their IDs could try all of them. */
export const isGrantedImage = (patterns: readonly string[], name: string): boolean =>
  !/^(sha256:)?[0-9a-f]+$/.test(name) &&
  [name, withLatest(name), splitName(name).repository].some((one) =>
    patterns.some((pattern) => matchesWildcard(pattern, one)),
  );
