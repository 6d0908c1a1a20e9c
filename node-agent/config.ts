// The agent's command line flags. It has no other configuration. Test clusters use the same flags.
import { hostname, totalmem } from "node:os";
import { join } from "node:path";
import { type ParseArgsOptionsConfig, parseArgs } from "node:util";
import { fieldError, TswarmError, throwIfInvalid } from "#base/errors.ts";
import { LOG_LEVELS, type LogLevel } from "#base/node/system.ts";
import { VERSION } from "#base/version.ts";
import { canonicalPrefix } from "#net/ipam/prefix.ts";
import { TRANSIT_V4 } from "#net/model/own-prefixes.ts";
import type { GenericResource } from "#proto/gen/types.ts";
import { parseNodeResources } from "#specs/generic-resources.ts";
import { transitRangeIssues } from "#specs/network/address-ranges.ts";
import { parseDuration, parseSize } from "#specs/quantities.ts";

const DEFAULT_RUN_DIR = "/run/tswarm";

/** Where the Engine API is served over the network, and the folder with the certificates for it. */
export type DockerAddress = { readonly host: string; readonly port: number; readonly certificates: string };

export type MetricsAddress = { readonly host: string; readonly port: number };

/** When unused images are removed. The percentages are of the disk's space, or of its inodes. */
export type ImageGcConfig = { readonly highPercent: number; readonly lowPercent: number; readonly minAgeMs: number };

export type AgentConfig = {
  /** Holds identity, raft log, images and tasks. It must survive a reboot. */
  readonly dataDir: string;
  /** Holds sockets and network namespaces, which do not survive a reboot. */
  readonly runDir: string;
  /** Path of the local socket for tsctl. */
  readonly socket: string;
  /** Name of the parent cgroup of the containers. */
  readonly cgroupParent: string;
  /** Undefined: by the size of the host. */
  readonly reservedBytes?: number | undefined;
  /** Defaults to the current name of the host. It can change while the agent runs, so don't store it. */
  readonly hostname: string;
  /** The new address of a node that is already in a cluster. Empty: the address stays the same. */
  readonly advertiseAddr: string;
  /** The IPv4 prefix for the transit addresses of overlays. Undefined: the default one. */
  readonly transitRange?: string | undefined;
  readonly labels: Readonly<Record<string, string>>;
  readonly genericResources: readonly GenericResource[];
  readonly logLevel: LogLevel;
  /** Where the metrics are served. Undefined: nowhere. */
  readonly metricsAddress: MetricsAddress | undefined;
  /** Whether to answer at /var/run/docker.sock too. Only one agent of a host can do that, and test clusters have several. */
  readonly replacesDocker: boolean;
  /** Undefined: the Engine API is only served on Unix sockets. */
  readonly dockerAddress: DockerAddress | undefined;
  /** Undefined: unused images stay. */
  readonly imageGc?: ImageGcConfig | undefined;
  /** A disk is reported as filling up from this percentage of its space or inodes. Undefined: never. */
  readonly diskWarningPercent?: number | undefined;
  /** Undefined: never report an overload. */
  readonly overloadWarningMs?: number | undefined;
  /** Remove the containers and networks of an earlier agent process, and exit. */
  readonly removeContainers: boolean;
  /** Check whether the previous release would find all data of this node, and exit. */
  readonly checkDowngrade: boolean;
};

export const AGENT_HELP = `Usage: tswarm-agent [OPTIONS]

Run a node of a tswarm cluster. Then create a cluster on this host with "tsctl cluster init", or join one with
"tsctl cluster join".

Options:
  --data-dir DIR                   Directory for identity, raft log, images and tasks (default /var/lib/tswarm)
  --run-dir DIR                    Directory for sockets and network namespaces (default /run/tswarm)
  --socket PATH                    Path of the socket for tsctl (default RUN-DIR/tswarm.sock)
  --cgroup-parent NAME             Parent cgroup of the containers (default tswarm)
  --reserved-memory SIZE           Memory that containers must leave to the host, such as 1g or 0 (default: a sixteenth)
  --hostname NAME                  Name of the node (default: the name of the host)
  --label KEY=VALUE                Engine label for placement constraints (repeatable)
  --node-generic-resource KIND=VALUE
                                   What the tasks of services can reserve on this node: a number, such as gpu=2, or the
                                   name of one unit, such as gpu=UUID1 (repeatable)
  --advertise-addr ADDRESS[:PORT]  New address of a node that is already in a cluster
  --transit-range CIDR             IPv4 addresses for the links between overlays and this host, which nothing else may use
                                   (default ${TRANSIT_V4})
  --metrics-addr ADDRESS:PORT      Serve metrics for Prometheus at http://ADDRESS:PORT/metrics. The address must belong to
                                   the loopback interface, such as 127.0.0.1:9323 (default: no metrics)
  --docker-addr ADDRESS:PORT       Serve Docker's API at this address too, for clients with a certificate (default: only on
                                   RUN-DIR/docker.sock)
  --docker-certs DIR               Directory with ca.pem, which has signed the certificates of the clients, and cert.pem and
                                   key.pem of this node (default DATA-DIR/docker-certs)
  --image-gc-high PERCENT|off      Remove unused images when this much of their disk is in use (default 85)
  --image-gc-low PERCENT           Stop removing images when this much is in use (default: 5 less than --image-gc-high)
  --image-gc-min-age DURATION      Keep images that were added or used within this time (default 2m)
  --disk-warning PERCENT|off       Report a problem when this much of a disk's space or inodes is in use (default 90)
  --overload-warning DURATION|off  Report a problem when CPU, memory, disk, logs or connections are overloaded for this long
                                   (default 1m)
  --log-level LEVEL                Minimum level of log messages: debug, info, warn or error (default info)
  --remove-containers              Remove all containers and networks of this node, and exit. The node remains a member
                                   of its cluster
  --check-downgrade                Exit with 3 if the previous release would not find all data of this node
  --version                        Show the version
  -h, --help                       Show this help`;

export const AGENT_FLAGS = {
  "data-dir": { type: "string", default: "/var/lib/tswarm" },
  "run-dir": { type: "string", default: DEFAULT_RUN_DIR },
  socket: { type: "string" },
  "cgroup-parent": { type: "string", default: "tswarm" },
  "reserved-memory": { type: "string" },
  hostname: { type: "string" },
  "advertise-addr": { type: "string", default: "" },
  label: { type: "string", multiple: true, default: [] },
  "node-generic-resource": { type: "string", multiple: true, default: [] },
  "transit-range": { type: "string" },
  "metrics-addr": { type: "string", default: "" },
  "docker-addr": { type: "string", default: "" },
  "docker-certs": { type: "string" },
  "image-gc-high": { type: "string", default: "85" },
  "image-gc-low": { type: "string" },
  "image-gc-min-age": { type: "string", default: "2m" },
  "disk-warning": { type: "string", default: "90" },
  "overload-warning": { type: "string", default: "1m" },
  "log-level": { type: "string", default: "info" },
  "remove-containers": { type: "boolean", default: false },
  "check-downgrade": { type: "boolean", default: false },
  version: { type: "boolean", default: false },
  help: { type: "boolean", short: "h", default: false },
} satisfies ParseArgsOptionsConfig;

const parseFlags = (argv: readonly string[]) => {
  try {
    return parseArgs({ args: [...argv], options: AGENT_FLAGS }).values;
  } catch (cause) {
    throw new TswarmError("invalid", `${(cause as Error).message}. See \`tswarm-agent --help\`.`, { cause });
  }
};

const parseLogLevel = (text: string): LogLevel => {
  const level = LOG_LEVELS.find((known) => known === text);
  if (level === undefined)
    throw fieldError("invalid", "--log-level", `"${text}" is not a log level`, `Use one of: ${LOG_LEVELS.join(", ")}`);
  return level;
};

const parseTransitRange = (text: string | undefined): string | undefined => {
  if (text === undefined) return undefined;
  throwIfInvalid("The command", transitRangeIssues("--transit-range", text));
  return canonicalPrefix(text);
};

const parsePercent = (flag: string, text: string, remedy: string): number => {
  if (/^(100|\d{1,2})%?$/.test(text)) return Number.parseInt(text, 10);
  throw fieldError("invalid", flag, `"${text}" is not a percentage`, remedy);
};

/** Returns undefined for "off". */
const parseThreshold = (flag: string, text: string): number | undefined => {
  if (text === "off") return undefined;
  const remedy = "Use a whole number from 1 to 100, or off";
  const percent = parsePercent(flag, text, remedy);
  if (percent === 0) throw fieldError("invalid", flag, "every disk is above 0%", remedy);
  return percent;
};

const parseMs = (flag: string, text: string): number => {
  const ms = parseDuration(text);
  if (ms !== undefined && ms >= 0) return ms;
  throw fieldError("invalid", flag, `"${text}" is not a duration`, "Write it like 30s, 2m or 24h");
};

const parseReserve = (text: string | undefined): number | undefined => {
  if (text === undefined) return undefined;
  const bytes = parseSize(text);
  if (bytes !== undefined && bytes >= 0 && bytes <= 0.9 * totalmem()) return bytes;
  const reason = `"${text}" is not a size of at most nine tenths of this host's memory`;
  throw fieldError("invalid", "--reserved-memory", reason, "Write it like 512m or 2g");
};

const DEFAULT_GC_GAP_PERCENT = 5;

const parseImageGc = (high: string, low: string | undefined, minAge: string): ImageGcConfig | undefined => {
  const highPercent = parseThreshold("--image-gc-high", high);
  const given = low === undefined ? undefined : parsePercent("--image-gc-low", low, "Use a whole number from 0 to 99");
  const minAgeMs = parseMs("--image-gc-min-age", minAge);
  if (highPercent === undefined) return undefined;
  const lowPercent = given ?? Math.max(highPercent - DEFAULT_GC_GAP_PERCENT, 0);
  if (lowPercent < highPercent) return { highPercent, lowPercent, minAgeMs };
  const reason = `${lowPercent} is not less than --image-gc-high, which is ${highPercent}`;
  throw fieldError("invalid", "--image-gc-low", reason, "Lower it, or raise --image-gc-high");
};

/** Anybody who can connect may read the metrics, so they are served only to programs on this host. */
const parseMetricsAddress = (text: string): MetricsAddress | undefined => {
  if (text === "") return undefined;
  const [, host = "", port = ""] = /^(127(?:\.\d{1,3}){3}|localhost|\[::1\]):(\d{1,5})$/.exec(text) ?? [];
  if (host === "" || Number(port) < 1 || Number(port) > 65_535)
    throw fieldError(
      "invalid",
      "--metrics-addr",
      `"${text}" is not an address of the loopback interface with a port`,
      "Write it like 127.0.0.1:9323. To read the metrics from other hosts, use a proxy that authenticates them",
    );
  return { host: host.replace(/[[\]]/g, ""), port: Number(port) };
};

const parseDockerAddress = (text: string, certificates: string): DockerAddress | undefined => {
  if (text === "") return undefined;
  const [, host = "", port = ""] = /^(\[[\da-f:.]+\]|[\w.-]+):(\d{1,5})$/i.exec(text) ?? [];
  if (host === "" || Number(port) < 1 || Number(port) > 65_535)
    throw fieldError(
      "invalid",
      "--docker-addr",
      `"${text}" is not an address with a port`,
      "Write it like 0.0.0.0:2376",
    );
  return { host: host.replace(/[[\]]/g, ""), port: Number(port), certificates };
};

/**
 * Parses the command line arguments without the program name. Throws `invalid` if a flag is unknown or has an invalid
 * value. `--help` and `--version` print their text and end the process.
 */
export const parseAgentConfig = (argv: readonly string[]): AgentConfig => {
  const values = parseFlags(argv);
  if (values.help || values.version) {
    process.stdout.write(`${values.help ? AGENT_HELP : VERSION}\n`);
    process.exit(0);
  }
  const labels: Record<string, string> = {};
  for (const label of values.label) {
    const separator = label.indexOf("=");
    if (separator < 1)
      throw fieldError("invalid", "--label", `"${label}" has no key and value`, "Write it as KEY=VALUE");
    labels[label.slice(0, separator)] = label.slice(separator + 1);
  }
  return {
    dataDir: values["data-dir"],
    runDir: values["run-dir"],
    socket: values.socket ?? join(values["run-dir"], "tswarm.sock"),
    cgroupParent: values["cgroup-parent"],
    reservedBytes: parseReserve(values["reserved-memory"]),
    get hostname() {
      return values.hostname ?? hostname();
    },
    advertiseAddr: values["advertise-addr"],
    transitRange: parseTransitRange(values["transit-range"]),
    labels,
    genericResources: parseNodeResources("--node-generic-resource", values["node-generic-resource"]),
    metricsAddress: parseMetricsAddress(values["metrics-addr"]),
    replacesDocker: values["run-dir"] === DEFAULT_RUN_DIR,
    dockerAddress: parseDockerAddress(
      values["docker-addr"],
      values["docker-certs"] ?? join(values["data-dir"], "docker-certs"),
    ),
    imageGc: parseImageGc(values["image-gc-high"], values["image-gc-low"], values["image-gc-min-age"]),
    diskWarningPercent: parseThreshold("--disk-warning", values["disk-warning"]),
    overloadWarningMs:
      values["overload-warning"] === "off" ? undefined : parseMs("--overload-warning", values["overload-warning"]),
    logLevel: parseLogLevel(values["log-level"]),
    removeContainers: values["remove-containers"],
    checkDowngrade: values["check-downgrade"],
  };
};
