// The reasons of errors and issues that programs tell apart. Codes and their arguments are part of the API.
import { type CodedText, declareCodes } from "#base/coded-text.ts";
import { HEADINGS } from "#base/errors.ts";
import { RESTIC_REASONS } from "#base/restic-messages.ts";

export const REASONS = {
  ...HEADINGS,
  ...RESTIC_REASONS,
  connection_lost: "the connection was lost",
  rights_changed: "the rights of user {user} have changed. Try again",
  result_lost: "the change was committed before the leader changed, but its result is no longer known. Don't repeat it",

  missing: "it is empty",
  invalid_value: '"{value}" is not possible',
  out_of_range: "{value} is out of range",
  immutable: "it can't be changed",
  no_such: 'there is no {kind} "{name}"',
  name_taken: "{kind} {name} already exists",
  no_rename: "a {kind} can't be renamed",
  no_version: "the update has no version of the {kind}",
  invalid_dns_name: '"{name}" is not a DNS name',
  invalid_filter: 'the filter {key} has no value "{value}"',

  duplicate_mount: "{target} is used by two mounts",
  tmpfs_source: "a tmpfs can't have a source",
  unknown_volume_option: 'there is no option "{name}"',
  missing_volume_option: "the option {name} is missing",
  unknown_log_option: 'the log driver {driver} has no option "{name}"',
  no_memory_limit: "there is no memory limit",
  below_memory_limit: "it is below the memory limit",
  file_in_use: "{name} is used by service {services}",
  no_previous_spec: "there is no previous spec",
  opening: "this {change} removes {restrictions}",

  shared_network: "the container uses the network of {owner}",
  exclusive_network: "network {name} (driver {driver}) can't be combined with others",
  already_connected: "{task} is already connected to network {network}",
  builtin_driver: "every cluster has exactly one network with driver {driver}",
  local_ingress: "the ingress network must connect all nodes",
  subnet_taken: "{subnet} overlaps {other} of another network",
  outside_subnets: "{address} is not in a subnet of network {network}",
  ingress_with_dnsrr: "a port published in mode ingress can't be used with endpoint mode dnsrr",
  port_taken: "service {service} publishes port {port} in mode {mode}",

  copied_identity: "another host has the same identity, at {address}",
  last_manager: "it is the last manager",
  is_manager: "{name} is a manager",

  invalid_image_name: '"{name}" is not an image name',
  access_denied: "the registry denies access to {image}",
  build_step_failed: "The command '{command}' returned a non-zero code: {exitCode}",
} as const;

export const { coded, argsOf } = declareCodes(REASONS);

/** @param expected such as "a signal" */
export const isNot = (value: string, expected: string): CodedText =>
  coded("invalid_value", { value }, `${JSON.stringify(value)} is not ${expected}`);

export const noSuch = (kind: string, name: string): CodedText =>
  coded("no_such", { kind, name }, `there is no ${kind} ${JSON.stringify(name)}`);

export const nameTaken = (kind: string, name: string, id: string): CodedText =>
  coded("name_taken", { kind, name }, `${kind} ${name} already exists (${id})`);
