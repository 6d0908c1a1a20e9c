// Clients recognise some errors by Docker's words. These are put before tswarm's own message, which also says what to do.
import { type ErrorCode, TswarmError } from "#base/errors.ts";

/** `pattern` matches "FIELD: REASON" of an issue. `words` may have its groups, such as $1. `code` replaces that of the error. */
type Translation = readonly [pattern: RegExp, words: string, code?: ErrorCode];

const TRANSLATIONS: readonly Translation[] = [
  [/^task\.limits\.memoryBytes: .* not enough/, "Minimum memory limit allowed is 6MB"],
  [/\.memorySwapBytes: it is below/, "Minimum memoryswap limit should be larger than memory limit"],
  [/\.memorySwapBytes: there is no memory/, "You should always set the Memory limit when using Memoryswap limit"],
  [/\.memorySwappiness: (\S+)/, "invalid value: $1, valid memory swappiness range is 0-100"],
  [/\.cpusetCpus: "(.*)" is not/, "Invalid value $1 for cpuset cpus"],
  [/\.cpusetMems: "(.*)" is not/, "Invalid value $1 for cpuset mems"],
  [/\.ipcMode: "(.*)" is not/, "invalid IPC mode: $1"],
  [/\.pidMode: "(.*)" is not/, "invalid PID mode: $1"],
  [/\.utsMode: "(.*)" is not/, "invalid UTS mode: $1"],
  [/\.cgroupMode: "(.*)" is not/, "invalid cgroup namespace mode: $1"],
  [/\.oomScoreAdj: (\S+) is out/, "Invalid value $1, range for oom score adj is [-1000, 1000]"],
  [/\.cap(?:Add|Drop): there is no capability (?:CAP_)?(.*)/, 'unknown capability: "CAP_$1"'],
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

/** Returns the error with Docker's words and kind for its first issue that has some. Others are returned as they are. */
export const inDockerWords = (error: TswarmError): TswarmError => {
  for (const { field, reason } of error.issues)
    for (const [pattern, words, code = error.code] of TRANSLATIONS) {
      const found = pattern.exec(`${field}: ${reason}`.slice(0, LONGEST_ISSUE));
      if (found === null) continue;
      const filledIn = words.replace(/\$(\d)/g, (_, group) => found[Number(group)]!);
      return new TswarmError(code, `${filledIn}: ${error.message}`, { cause: error });
    }
  return error;
};

/** Adds Docker's words to the reason why a program could not be started. Only its text has arrived from the agent. */
export const startFailureText = (reason: string): string => {
  const program = /executable file `(.*)` not found/.exec(reason)?.[1];
  if (program?.includes("/")) return `exec: "${program}": stat ${program}: no such file or directory`;
  if (program !== undefined) return `exec: "${program}": executable file not found in $PATH`;
  const user = /the image has no user "(.*?)"/.exec(reason)?.[1];
  return user === undefined ? reason : `unable to find user ${user}: ${reason}`;
};
