// The log drivers of containers, with the names and options of Docker. The node always keeps the log for `tsctl logs`,
// except with `none`. The drivers syslog, journald and gelf send a copy of each line.
import { ownValue } from "#base/own-value.ts";
import type { ContainerSpec, LogConfig, ServiceSpec } from "#proto/gen/types.ts";
import { coded } from "#proto/model/reasons.ts";
import type { Issues } from "#specs/issues.ts";
import { parseSize } from "#specs/quantities.ts";

const FILE = ["max-size", "max-file", "compress", "mode", "max-buffer-size"];
/** Limits of the copy that Docker keeps for `docker logs`. */
const CACHE = ["cache-max-size", "cache-max-file", "cache-compress", "cache-disabled", "mode", "max-buffer-size"];
const ATTRIBUTES = ["tag", "labels", "env"];

/** The options of each driver. Those that would have no effect here are accepted too. */
const DRIVERS: Readonly<Record<string, readonly string[]>> = {
  "json-file": [...FILE, ...ATTRIBUTES, "labels-regex", "env-regex"],
  local: FILE,
  none: [],
  journald: [...CACHE, ...ATTRIBUTES],
  syslog: [...CACHE, ...ATTRIBUTES, "syslog-address", "syslog-facility", "syslog-format"],
  gelf: [...CACHE, ...ATTRIBUTES, "gelf-address", "gelf-compression-type", "gelf-compression-level"],
};

export const LOG_DRIVERS: readonly string[] = Object.keys(DRIVERS);

export const isLogDriver = (driver: string): boolean => Object.hasOwn(DRIVERS, driver);

/** The codes of RFC 5424. */
export const FACILITIES: Readonly<Record<string, number>> = Object.fromEntries([
  ..."kern user mail daemon auth syslog lpr news uucp cron authpriv ftp".split(" ").map((name, code) => [name, code]),
  ...Array.from({ length: 8 }, (_, i) => [`local${i}`, 16 + i]),
]);

export const SYSLOG_FORMATS = ["rfc3164", "rfc5424", "rfc5424micro"];

export type LogAddress =
  | { readonly protocol: "udp" | "tcp"; readonly host: string; readonly port: number }
  | { readonly protocol: "unix"; readonly path: string };

/** Parses "udp://10.0.0.5:514", "tcp://logs:514" or "unix:///dev/log". */
export const parseLogAddress = (text: string, defaultPort: number): LogAddress | undefined => {
  const socket = /^unix(?:gram)?:\/\/(\/.+)$/.exec(text)?.[1];
  if (socket !== undefined) return { protocol: "unix", path: socket };
  const [, protocol, ipv6, name, port] =
    /^(udp|tcp):\/\/(?:\[([\da-f:]+)\]|([^:/[\]\s]+))(?::(\d{1,5}))?$/i.exec(text) ?? [];
  const number = port === undefined ? defaultPort : Number(port);
  if (protocol === undefined || number < 1 || number > 65_535) return undefined;
  return { protocol: protocol.toLowerCase() as "udp" | "tcp", host: (ipv6 ?? name)!, port: number };
};

export const SYSLOG_PORT = 514;
export const GELF_PORT = 12_201;

/** The fields of tags, such as {{.Name}}. */
const TAG_FIELDS = new Set(["ID", "FullID", "Name", "ImageName", "ImageID", "ImageFullID", "DaemonName"]);
const TAG_FIELD = /\{\{([^{}]*)\}\}/g;
/** The name of the field in "{{ .Name }}". */
const tagField = (written: string): string => written.trim().replace(/^\./, "");

export const expandTag = (tag: string, values: Readonly<Record<string, string>>): string =>
  tag.replace(TAG_FIELD, (_, written: string) => ownValue(values, tagField(written)) ?? "");

const isSize = (text: string): boolean => text === "-1" || (parseSize(text) ?? 0) > 0;
const isCount = (text: string): boolean => /^[1-9]\d{0,2}$/.test(text);
const isTag = (text: string): boolean =>
  [...text.matchAll(TAG_FIELD)].every(([, written]) => TAG_FIELDS.has(tagField(written!)));

type Check = readonly [isValid: (text: string) => boolean, remedy: string];
const SIZE: Check = [isSize, 'Write it like "10m"'];
const COUNT: Check = [isCount, "Use a number from 1 to 999"];
const CHECKS: Readonly<Record<string, Check>> = {
  "max-size": SIZE,
  "cache-max-size": SIZE,
  "max-file": COUNT,
  "cache-max-file": COUNT,
  tag: [isTag, `Use the fields ${[...TAG_FIELDS].join(", ")}, such as {{.Name}}`],
  "syslog-address": [
    (text) => parseLogAddress(text, SYSLOG_PORT) !== undefined,
    'Write it like "udp://10.0.0.5:514", "tcp://10.0.0.5:514" or "unix:///dev/log"',
  ],
  "syslog-facility": [(text) => Object.hasOwn(FACILITIES, text), `Use one of: ${Object.keys(FACILITIES).join(", ")}`],
  "syslog-format": [(text) => SYSLOG_FORMATS.includes(text), `Use one of: ${SYSLOG_FORMATS.join(", ")}`],
  "gelf-address": [
    (text) => (parseLogAddress(text, GELF_PORT) ?? { protocol: "unix" }).protocol !== "unix",
    'Write it like "udp://10.0.0.5:12201"',
  ],
};

export const checkLogDriver = (issues: Issues, field: string, driver: string): void => {
  const known = Object.keys(DRIVERS).join(", ");
  issues.check(
    driver === "" || isLogDriver(driver),
    field,
    `there is no log driver "${driver}"`,
    `Use one of: ${known}`,
  );
};

export const checkLogOptions = (
  issues: Issues,
  field: string,
  options: LogConfig["options"],
  { task }: ServiceSpec,
): void => {
  const driver = task?.container?.logging?.driver || "json-file";
  const known = ownValue(DRIVERS, driver);
  // `checkLogDriver` has reported it.
  if (known === undefined) return;
  const remedy = known.length === 0 ? "Remove it" : `Use ${known.join(", ")}`;
  for (const [name, value] of Object.entries(options)) {
    if (!issues.check(known.includes(name), `${field}.${name}`, coded("unknown_log_option", { driver, name }), remedy))
      continue;
    const [isValid, howTo] = ownValue(CHECKS, name) ?? [() => true, ""];
    issues.check(isValid(value), `${field}.${name}`, `"${value}" is not valid`, howTo);
  }
  issues.check(
    driver !== "gelf" || options["gelf-address"] !== undefined,
    field,
    "the log driver gelf needs the option gelf-address",
    "Specify it, such as gelf-address=udp://10.0.0.5:12201",
  );
};

/** How much of a container's log the node keeps. */
export type LogLimits = {
  /** The size at which a new file begins. */
  readonly maxBytes: number;
  /** The maximum number of files, including the current one. */
  readonly files: number;
};

export const DEFAULT_LIMITS: LogLimits = { maxBytes: 10_000_000, files: 3 };

/** Undefined if no log is written. */
export const logLimits = ({ logging }: Pick<ContainerSpec, "logging">): LogLimits | undefined => {
  if (logging?.driver === "none") return undefined;
  const option = (name: string): string | undefined => logging?.options[name] ?? logging?.options[`cache-${name}`];
  const size = option("max-size");
  const maxBytes = size === "-1" ? Number.MAX_SAFE_INTEGER : parseSize(size ?? "");
  return {
    maxBytes: maxBytes ?? DEFAULT_LIMITS.maxBytes,
    files: Number(option("max-file") ?? DEFAULT_LIMITS.files),
  };
};

/** The entries that an option such as "labels=tier,owner" selects. */
const selected = (values: Readonly<Record<string, string>>, names = ""): [string, string][] =>
  Object.entries(values).filter(([name]) => names.split(",").includes(name));

/** The labels and variables of a container that belong to its log messages. */
export const logAttributes = ({ labels, env, logging }: ContainerSpec): Record<string, string> => {
  const options = logging?.options ?? {};
  return Object.fromEntries([...selected(labels, options.labels), ...selected(env, options.env)]);
};
