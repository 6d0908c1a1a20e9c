// Reads the fields of an OCI image configuration (config.md of the image-spec) that containers need. Docker's
// configuration is a superset.
import { posix } from "node:path";
import { fieldError } from "#base/errors.ts";
import type { HealthCheck } from "#proto/gen/types.ts";
import { isDigest } from "./reference.ts";

export type OciImageConfig = {
  readonly entrypoint: readonly string[];
  readonly cmd: readonly string[];
  readonly env: readonly string[];
  readonly user: string;
  readonly workdir: string;
  readonly stopSignal: string;
  readonly labels: Readonly<Record<string, string>>;
  /** Such as "80/tcp". */
  readonly exposedPorts: readonly string[];
  /** The absolute paths of VOLUME. */
  readonly volumes: readonly string[];
  /** HEALTHCHECK of the Dockerfile. */
  readonly healthCheck: HealthCheck | undefined;
};

export type ImageConfigFile = {
  readonly config: OciImageConfig;
  /** Digests of the uncompressed layer archives, lowest layer first. */
  readonly diffIds: readonly string[];
  readonly architecture: string;
  /** Unix time in ms, which may be negative. 0 when the configuration does not have it. */
  readonly createdAt: number;
  /** The digest of the image from which it was made, or empty. */
  readonly parent: string;
};

type Json = Readonly<Record<string, unknown>>;

/**
 * Reads a configuration blob. Missing fields become empty. Throws `invalid` for the field `where` when it has no
 * `rootfs`.
 */
export const parseImageConfig = (bytes: Uint8Array, where: string): ImageConfigFile => {
  const file = parseJsonObject(bytes, where);
  // Go writes null for an empty list, or leaves it out.
  const diffIds = file.rootfs ? (asObject(file.rootfs).diff_ids ?? []) : undefined;
  if (!Array.isArray(diffIds) || !diffIds.every((id) => typeof id === "string" && isDigest(id))) {
    throw fieldError(
      "invalid",
      where,
      "the configuration does not list sha256 digests of layers in rootfs.diff_ids",
      REMEDY,
    );
  }
  const config = asObject(file.config);
  return {
    config: {
      entrypoint: asCommand(config.Entrypoint),
      cmd: asCommand(config.Cmd),
      env: asStrings(config.Env),
      user: asString(config.User),
      workdir: asString(config.WorkingDir),
      stopSignal: asString(config.StopSignal),
      labels: Object.fromEntries(Object.entries(asObject(config.Labels)).map(([k, v]) => [k, asString(v)])),
      exposedPorts: Object.keys(asObject(config.ExposedPorts)),
      volumes: [...new Set(Object.keys(asObject(config.Volumes)).map((path) => posix.resolve("/", path)))],
      healthCheck: config.Healthcheck === undefined ? undefined : asHealthCheck(asObject(config.Healthcheck)),
    },
    diffIds,
    architecture: asString(file.architecture),
    createdAt: Date.parse(asString(file.created)) || 0,
    parent: asString(file.parent),
  };
};

/** Parses a JSON object. Throws `invalid` for the field `where` when it is something else. */
export const parseJsonObject = (bytes: Uint8Array, where: string): Json => {
  const value = parseJson(bytes, where);
  if (typeof value === "object" && value !== null && !Array.isArray(value)) return value as Json;
  throw fieldError("invalid", where, "it is not a JSON object", REMEDY);
};

export const parseJson = (bytes: Uint8Array, where: string): unknown => {
  try {
    return JSON.parse(new TextDecoder("utf-8", { fatal: true }).decode(bytes));
  } catch {
    throw fieldError("invalid", where, "it is not JSON", REMEDY);
  }
};

export const asObject = (value: unknown): Json =>
  typeof value === "object" && value !== null && !Array.isArray(value) ? (value as Json) : {};
export const asArray = (value: unknown): readonly unknown[] => (Array.isArray(value) ? value : []);
export const asString = (value: unknown): string => (typeof value === "string" ? value : "");
const asStrings = (value: unknown): readonly string[] => asArray(value).filter((item) => typeof item === "string");
const asCommand = (value: unknown): readonly string[] => (typeof value === "string" ? [value] : asStrings(value));

const asCount = (value: unknown): number => (typeof value === "number" && value > 0 ? Math.floor(value) : 0);
/** Docker writes durations in nanoseconds. */
const asMs = (value: unknown): number => Math.ceil(asCount(value) / 1e6);

const asHealthCheck = (check: Json): HealthCheck => ({
  test: [...asStrings(check.Test)],
  intervalMs: asMs(check.Interval),
  timeoutMs: asMs(check.Timeout),
  retries: asCount(check.Retries),
  startPeriodMs: asMs(check.StartPeriod),
  startIntervalMs: asMs(check.StartInterval),
});

export const REMEDY = "Save the image again as a docker archive or an OCI layout";
