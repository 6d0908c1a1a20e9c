// Clients recognise some errors by Docker's words. These are put before tswarm's own message, which also says what to do.

import { type ErrorCode, TswarmError } from "#base/errors.ts";
import { withDockerFields } from "#engine-api/translate/field-names.ts";

/** `pattern` matches "FIELD: REASON" of an issue. `words` may have its groups, such as $1. `code` replaces that of the error. */
type Translation = readonly [pattern: RegExp, words: string, code?: ErrorCode];

/** Clients compare these messages as a whole, so nothing is added to them. */
const WHOLE_MESSAGES: readonly Translation[] = [
  [/\.ipcMode: "(.*)" is not/, "invalid IPC mode: $1"],
  [/\.pidMode: "(.*)" is not/, "invalid PID mode: $1"],
  [/\.utsMode: "(.*)" is not/, "invalid UTS mode: $1"],
  [/\.runtimeAnnotations: (the empty string .*)/, "invalid Annotations: $1"],
];

const TRANSLATIONS: readonly Translation[] = [
  ...WHOLE_MESSAGES,
  [
    /^(?:task\.container\.)?image: ".*\b[A-Z][^:]*(?::.*)?" is not an image name/,
    "invalid reference format: repository name must be lowercase",
  ],
  [/^(?:task\.container\.)?image: .* is not an image name/, "invalid reference format"],
  [/^task\.container\.image: it is empty/, "ContainerSpec: image reference must be provided"],
  [/\.target: (.*) is used by two mounts/, "ContainerSpec: duplicate mount point: $1"],
  [/^endpointMode: a port published/, "EndpointSpec: port published with ingress mode can't be used with dnsrr mode"],
  [/^annotations\.name: .* is not a DNS name/, "name must be valid as a DNS name component"],
  [/^annotations\.name: .* is not a valid name/, "invalid name"],
  [/^annotations\.name: ((?:secret|config) \S+ already exists)/, "$1"],
  [/^version: the update has no version of the (\w+)/, "invalid $1 version"],
  [/^path: it is missing/, "bad parameter: path cannot be empty"],
  [/^filter (\w+): there is no value "(.*)"/, "invalid filter: '$1'='$2'"],
  [/^HostConfig\.Runtime: "(.*)" is not/, "unknown or invalid runtime name: $1"],
  [/^HostConfig\.Isolation: (".*") is not/, "Invalid isolation: $1 - linux only supports 'default'"],
  [/\.securityOpts: ("[^=:]*") is not/, "invalid --security-opt 1: $1"],
  [/\.securityOpts: (".*") is not/, "invalid --security-opt 2: $1"],
  [/\.propagation: "(.*)" is not/, 'invalid mount config for type "bind": invalid propagation mode: $1'],
  [/\.hosts: ("[^:]*") is not/, "bad format for add-host: $1"],
  [/\.hosts: the container uses the network/, "conflicting options: custom host-to-IP mapping and the network mode"],
  [
    /^task: \S+ uses the network of another/,
    "container sharing network namespace with another container or host cannot be connected to any other network",
  ],
  [/^task\.limits\.memoryBytes: .* not enough/, "Minimum memory limit allowed is 6MB"],
  [/\.memorySwapBytes: it is below/, "Minimum memoryswap limit should be larger than memory limit"],
  [/\.memorySwapBytes: there is no memory/, "You should always set the Memory limit when using Memoryswap limit"],
  [/\.memorySwappiness: (\S+)/, "invalid value: $1, valid memory swappiness range is 0-100"],
  [/\.cpusetCpus: "(.*)" is not/, "Invalid value $1 for cpuset cpus"],
  [/\.cpusetMems: "(.*)" is not/, "Invalid value $1 for cpuset mems"],
  [/\.cgroupMode: "(.*)" is not/, "invalid cgroup namespace mode: $1"],
  [/\.oomScoreAdj: (\S+) is out/, "Invalid value $1, range for oom score adj is [-1000, 1000]"],
  [/\.cap(Add|Drop): there is no capability (?:CAP_)?(.*)/, 'invalid Cap$1: unknown capability: "CAP_$2"'],
  [/\.dir: (.*) is a relative/, "the working directory '$1' is invalid, it needs to be an absolute path"],
  [/\.stopSignal: "(.*)" is not/, "invalid signal: $1"],
  [/\.hosts: "[^:]*:(.*)" is not/, 'invalid IP address in add-host: "$1"'],
  [/\.mac: "(.*)" is not/, "invalid MAC address $1"],
  [/\.logging\.options\..*: the log driver (\S+) has no option "(.*)"/, "unknown log opt '$2' for $1 log driver"],
  [/\.hostname: the container uses the network/, "conflicting options: hostname and the network mode"],
  [/\.dns: the container uses the network/, "conflicting options: dns and the network mode"],
  [
    /^ports: the container uses the network/,
    "conflicting options: port publishing and the container type network mode",
  ],
  [/\.source: a tmpfs can't/, 'invalid mount config for type "tmpfs": field Source must not be specified'],
  [/driverOpts\..*: there is no option "(.*)"/, 'invalid option: "$1"'],
  [/driverOpts\.(\w+): the option \w+ is missing/, 'missing required option: "$1"'],
  [/^volume: (".*") is not a name/, "$1 includes invalid characters for a local volume name"],
  [/^driver: there is no driver (".*")/, "plugin $1 not found", "not_found"],
  [/^ipamDriver: there is no IPAM driver (".*")/, "plugin $1 not found", "not_found"],
  [/^task\.networks\[\d+\]: there is no network "(.*)"/, "network $1 not found"],
  [/^ingress: the ingress network must/, "Ingress network can only be global scope network", "forbidden"],
  [/\.ipv[46]: (\S+) is not in a subnet/, "Invalid address $1: It does not belong to any of this network's subnets"],
  [
    /^network: network none .* combined/,
    "container cannot be connected to multiple networks with one of the networks in private (none) mode",
  ],
  [/^annotations\.name: (service \S+ already exists)/, "name conflicts with an existing object: $1"],
  [/^annotations\.name: a (?:secret|config) can't be renamed/, "only updates to Labels are allowed"],
  [/^task\.container\.(secret|config)s.*: there is no \w+ "(.*)"/, "$1 not found: $2", "invalid"],
  [/^(secret|config): (\S+) is used by services? (.*)/, "$1 '$2' is in use by the following service: $3", "invalid"],
  [
    /^ports\[\d+\]\.published: service (\S+) publishes \w+ port (\d+) in mode ingress/,
    "port '$2' is already in use by service '$1'",
    "invalid",
  ],
  [/^rollback: there is no previous spec/, "service does not have a previous spec", "invalid"],
  [/^role: it is the last manager/, "attempting to demote the last manager of the swarm", "invalid"],
  [/^node: (\S+) is a manager/, "node $1 is a cluster manager and is a member of the raft cluster", "invalid"],
  [/^driver: every cluster has exactly one .* (\w+)$/, 'only one instance of "$1" network is allowed', "forbidden"],
  [/^ipam.*\.subnet: .* overlaps .* of network/, "Pool overlaps with other one on this address space", "forbidden"],
  [
    /^network: (\S+) is already connected to network (.*)/,
    "endpoint with name $1 already exists in network $2",
    "forbidden",
  ],
  [
    /^network: network host .* combined/,
    "container cannot be disconnected from host network or connected to host network",
  ],
  [/^annotations\.name: a service can't be renamed/, "renaming services is not supported", "unsupported"],
  [/^serviceMode: it can't be changed/, "service mode change is not allowed", "unsupported"],
  [/^data: only labels can be changed/, "only updates to Labels are allowed"],
];

/** Reasons quote what clients send. The patterns would be slow with long texts. */
const LONGEST_ISSUE = 1_000;

/**
 * Returns the error with Docker's names of fields, and with Docker's words and kind for its first issue that has some.
 * @param isService whether the request is about a service, whose fields have other names than those of containers
 */
export const inDockerWords = (error: TswarmError, isService = false): TswarmError => {
  const message = withDockerFields(error, isService);
  for (const { field, reason } of error.issues)
    for (const translation of TRANSLATIONS) {
      const [pattern, words, code = error.code] = translation;
      const found = pattern.exec(`${field}: ${reason}`.slice(0, LONGEST_ISSUE));
      if (found === null) continue;
      const filledIn = words.replace(/\$(\d)/g, (_, group) => found[Number(group)]!);
      const isWhole = WHOLE_MESSAGES.includes(translation);
      return new TswarmError(code, isWhole ? filledIn : `${filledIn}: ${message}`, { cause: error });
    }
  return message === error.message ? error : new TswarmError(error.code, message, { cause: error });
};

/** Returns a function that throws its argument again, after the words with which Docker begins all errors of an operation. */
export const prefixedWith =
  (words: string) =>
  (thrown: unknown): never => {
    const { code, message } = inDockerWords(TswarmError.from(thrown));
    throw new TswarmError(code, `${words}: ${message}`, { cause: thrown });
  };

/** Adds Docker's words to the reason why a program could not be started. Only its text has arrived from the agent. */
export const startFailureText = (reason: string): string => {
  const program = /executable file `(.*)` not found/.exec(reason)?.[1];
  if (program?.includes("/")) return `exec: "${program}": stat ${program}: no such file or directory`;
  if (program !== undefined) return `exec: "${program}": executable file not found in $PATH`;
  const [, kind, name] = /the image has no (user|group) "(.*?)"/.exec(reason) ?? [];
  if (kind === undefined) return reason;
  return `unable to find ${kind} ${name}: no matching entries in ${kind === "user" ? "passwd" : "group"} file`;
};
