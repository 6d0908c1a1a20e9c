// Clients recognise some errors by Docker's words. These are put before tswarm's own message, which also says what to do.

import { type ArgsIn, fillIn } from "#base/coded-text.ts";
import { type ErrorCode, type Issue, renameFields, TswarmError } from "#base/errors.ts";
import { dockerField } from "#engine-api/translate/field-names.ts";
import { invalidReference } from "#engine-api/translate/image/errors.ts";
import type { REASONS } from "#proto/model/reasons.ts";
import { plainCapability } from "#specs/container/container.ts";

type Reason = keyof typeof REASONS;
type Args<R extends Reason> = Readonly<Record<ArgsIn<(typeof REASONS)[R]>, string>>;

/** A text with arguments in braces, or a function that returns undefined if Docker has no words for these arguments. */
type Words<R extends Reason> = string | ((args: Args<R>) => string | undefined);

/** `wordsFor` returns undefined for other issues. `code` replaces that of the error. */
type Translation = { readonly wordsFor: (issue: Issue) => string | undefined; readonly code: ErrorCode | undefined };

/** @param field a path without indexes. "*" stands for any beginning */
const when = <R extends Reason>(reason: R, field: string, words: Words<R>, code?: ErrorCode): Translation => ({
  code,
  wordsFor: (issue) => {
    const path = issue.field.replace(/\[\d+\]/g, "");
    const isField = field.startsWith("*") ? path.endsWith(field.slice(1)) : path === field;
    if (issue.info?.code !== reason || !isField) return undefined;
    return typeof words === "string" ? fillIn(words, issue.info.args) : words(issue.info.args as Args<R>);
  },
});

const unknownCapability = (name: string): string => `unknown capability: "CAP_${plainCapability(name)}"`;

const invalidHost: Words<"invalid_value"> = ({ value }) =>
  value.includes(":")
    ? `invalid IP address in add-host: "${value.slice(value.indexOf(":") + 1)}"`
    : `bad format for add-host: "${value}"`;

const invalidSecurityOpt: Words<"invalid_value"> = ({ value }) =>
  `invalid --security-opt ${/[=:]/.test(value) ? 2 : 1}: ${JSON.stringify(value)}`;

const nameTaken: Words<"name_taken"> = ({ kind, name }) => {
  if (kind === "service") return `name conflicts with an existing object: service ${name} already exists`;
  return kind === "secret" || kind === "config" ? `${kind} ${name} already exists` : undefined;
};

const portTaken: Words<"port_taken"> = ({ mode, port, service }) =>
  mode === "ingress" ? `port '${port}' is already in use by service '${service}'` : undefined;

const exclusiveNetwork: Words<"exclusive_network"> = ({ driver }) =>
  driver === "host"
    ? "container cannot be disconnected from host network or connected to host network"
    : "container cannot be connected to multiple networks with one of the networks in private (none) mode";

/** Clients compare these messages as a whole, so nothing is added to them. */
const WHOLE_MESSAGES: readonly Translation[] = [
  when("invalid_value", "*.ipcMode", "invalid IPC mode: {value}"),
  when("invalid_value", "*.pidMode", "invalid PID mode: {value}"),
  when("invalid_value", "*.utsMode", "invalid UTS mode: {value}"),
  when(
    "missing",
    "*.runtimeAnnotations",
    "invalid Annotations: the empty string is not permitted as an annotation key",
  ),
];

const TRANSLATIONS: readonly Translation[] = [
  ...WHOLE_MESSAGES,
  // Names and requests
  when("invalid_image_name", "*image", invalidReference),
  when("invalid_dns_name", "*", "name must be valid as a DNS name component"),
  when("invalid_value", "annotations.name", "invalid name"),
  when("name_taken", "*", nameTaken),
  when("no_version", "*", "invalid {kind} version"),
  when("missing", "path", "bad parameter: path cannot be empty"),
  when("invalid_filter", "*", "invalid filter: '{key}'='{value}'"),
  // Containers
  when("missing", "task.container.image", "ContainerSpec: image reference must be provided"),
  when("invalid_value", "HostConfig.Runtime", "unknown or invalid runtime name: {value}"),
  when("invalid_value", "HostConfig.Isolation", `Invalid isolation: "{value}" - linux only supports 'default'`),
  when("invalid_value", "*.securityOpts", invalidSecurityOpt),
  when("invalid_value", "*.hosts", invalidHost),
  when("invalid_value", "*.cpusetCpus", "Invalid value {value} for cpuset cpus"),
  when("invalid_value", "*.cpusetMems", "Invalid value {value} for cpuset mems"),
  when("invalid_value", "*.cgroupMode", "invalid cgroup namespace mode: {value}"),
  when("invalid_value", "*.dir", "the working directory '{value}' is invalid, it needs to be an absolute path"),
  when("invalid_value", "*.stopSignal", "invalid signal: {value}"),
  when("out_of_range", "task.limits.memoryBytes", "Minimum memory limit allowed is 6MB"),
  when("out_of_range", "*.memorySwappiness", "invalid value: {value}, valid memory swappiness range is 0-100"),
  when("out_of_range", "*.oomScoreAdj", "Invalid value {value}, range for oom score adj is [-1000, 1000]"),
  when("below_memory_limit", "*", "Minimum memoryswap limit should be larger than memory limit"),
  when("no_memory_limit", "*", "You should always set the Memory limit when using Memoryswap limit"),
  when("no_such", "*.capAdd", ({ name }) => `invalid CapAdd: ${unknownCapability(name)}`),
  when("no_such", "*.capDrop", ({ name }) => `invalid CapDrop: ${unknownCapability(name)}`),
  when("unknown_log_option", "*", "unknown log opt '{name}' for {driver} log driver"),
  // Mounts and volumes
  when("duplicate_mount", "*", "ContainerSpec: duplicate mount point: {target}"),
  when("invalid_value", "*.propagation", 'invalid mount config for type "bind": invalid propagation mode: {value}'),
  when("tmpfs_source", "*", 'invalid mount config for type "tmpfs": field Source must not be specified'),
  when("unknown_volume_option", "*", 'invalid option: "{name}"'),
  when("missing_volume_option", "*", 'missing required option: "{name}"'),
  when("invalid_value", "volume", '"{value}" includes invalid characters for a local volume name'),
  // Networks
  when("shared_network", "*.hosts", "conflicting options: custom host-to-IP mapping and the network mode"),
  when("shared_network", "*.hostname", "conflicting options: hostname and the network mode"),
  when("shared_network", "*.dns", "conflicting options: dns and the network mode"),
  when("shared_network", "ports", "conflicting options: port publishing and the container type network mode"),
  when(
    "shared_network",
    "task",
    "container sharing network namespace with another container or host cannot be connected to any other network",
  ),
  when("invalid_value", "*.mac", "invalid MAC address {value}"),
  when("no_such", "driver", 'plugin "{name}" not found', "not_found"),
  when("no_such", "ipamDriver", 'plugin "{name}" not found', "not_found"),
  when("no_such", "task.networks", "network {name} not found"),
  when("local_ingress", "*", "Ingress network can only be global scope network", "forbidden"),
  when("outside_subnets", "*", "Invalid address {address}: It does not belong to any of this network's subnets"),
  when("exclusive_network", "network", exclusiveNetwork),
  when("builtin_driver", "*", 'only one instance of "{driver}" network is allowed', "forbidden"),
  when("subnet_taken", "*", "Pool overlaps with other one on this address space", "forbidden"),
  when("already_connected", "*", "endpoint with name {task} already exists in network {network}", "forbidden"),
  // Services, secrets, configs and nodes
  when("ingress_with_dnsrr", "*", "EndpointSpec: port published with ingress mode can't be used with dnsrr mode"),
  when("port_taken", "ports.published", portTaken, "invalid"),
  when("no_previous_spec", "*", "service does not have a previous spec", "invalid"),
  when("immutable", "serviceMode", "service mode change is not allowed", "unsupported"),
  when("immutable", "data", "only updates to Labels are allowed"),
  when("no_rename", "*", ({ kind }) => (kind === "service" ? undefined : "only updates to Labels are allowed")),
  when("no_rename", "*", "renaming services is not supported", "unsupported"),
  when("no_such", "task.container.secrets", "secret not found: {name}", "invalid"),
  when("no_such", "task.container.configs", "config not found: {name}", "invalid"),
  when("file_in_use", "secret", "secret '{name}' is in use by the following service: {services}", "invalid"),
  when("file_in_use", "config", "config '{name}' is in use by the following service: {services}", "invalid"),
  when("last_manager", "*", "attempting to demote the last manager of the swarm", "invalid"),
  when("is_manager", "*", "node {name} is a cluster manager and is a member of the raft cluster", "invalid"),
];

/**
 * Returns the error with Docker's names of fields, and with Docker's words and kind for its first issue that has some. The
 * result has no issues, so it is not translated twice.
 * @param isService whether the request is about a service, whose fields have other names than those of containers
 */
export const inDockerWords = (error: TswarmError, isService = false): TswarmError => {
  if (error.issues.length === 0) return error;
  const { message } = renameFields(error, (field) => dockerField(field, isService));
  for (const issue of error.issues)
    for (const translation of TRANSLATIONS) {
      const words = translation.wordsFor(issue);
      if (words === undefined) continue;
      const text = WHOLE_MESSAGES.includes(translation) ? words : `${words}: ${message}`;
      return new TswarmError(translation.code ?? error.code, text, { cause: error });
    }
  return new TswarmError(error.code, message, { cause: error });
};

/** Returns a function that throws its argument again, after the words with which Docker begins all errors of an operation. */
export const prefixedWith =
  (words: string) =>
  (thrown: unknown): never => {
    const { code, message } = inDockerWords(TswarmError.from(thrown));
    throw new TswarmError(code, `${words}: ${message}`, { cause: thrown });
  };
