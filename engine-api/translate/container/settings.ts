// The fields of Config and HostConfig that follow from the table of settings. create.ts and inspect.ts translate the others.
import { fieldError } from "#base/errors.ts";
import { converted, listOf, unchanged } from "#engine-api/translate/codecs.ts";
import { cleanTarget } from "#engine-api/translate/container/mounts.ts";
import type { Fields } from "#engine-api/translate/fields.ts";
import { BY_CALLER, settingFields } from "#engine-api/translate/setting-fields.ts";
import type { TaskSpec } from "#proto/gen/types.ts";

/** Throws `invalid` unless it has 16 bits, as in Docker. The managers check the exact range. */
const weightOf = (json: Fields, name: string): number => {
  const weight = json.integer(name);
  if (weight >= 0 && weight < 2 ** 16) return weight;
  throw fieldError("invalid", json.path(name), `${weight} is out of range`, "Use a number from 10 to 1000");
};

export const containerSettings = settingFields<TaskSpec>("container", {
  "task.container.command": BY_CALLER,
  "task.container.args": BY_CALLER,
  "task.container.env": BY_CALLER,
  "task.container.labels": BY_CALLER,
  "task.container.sysctls": BY_CALLER,
  "task.container.exposedPorts": BY_CALLER,
  "task.container.stopGraceMs": BY_CALLER,
  "task.container.logging.driver": BY_CALLER,
  "task.limits.nanoCpus": BY_CALLER,
  "task.restart.condition": BY_CALLER,
  "task.container.dir": converted("text", cleanTarget),
  "task.container.capAdd": unchanged("command"),
  "task.container.capDrop": unchanged("command"),
  // -1 means the node's default, as in Docker's command line.
  "task.container.memorySwappiness": converted("integer", (value) => (value < 0 ? undefined : value)),
  // Clients always send it. An empty one must not count as a change of the spec.
  "task.container.usernsMode": converted("text", (mode) => mode || undefined),
  "task.limits.pids": converted("integer", (limit) => Math.max(0, limit)),
  "task.container.diskWeight": { read: weightOf },
  "task.container.deviceWeights": listOf(
    (json) => ({ path: json.text("Path"), rate: weightOf(json, "Weight") }),
    ({ path, rate }) => ({ Path: path, Weight: rate }),
  ),
});

/** Reads the plain limits in the body of `POST /containers/{id}/update`, which is a HostConfig. Empty ones change nothing. */
export const updatedLimits = (host: Fields) => {
  const { container, limits, reservations } = containerSettings.read(host, {}, "HostConfig");
  return {
    memoryBytes: limits?.memoryBytes || undefined,
    memoryReservationBytes: reservations?.memoryBytes || undefined,
    memorySwapBytes: container?.memorySwapBytes || undefined,
    cpuShares: container?.cpuShares || undefined,
    diskWeight: container?.diskWeight || undefined,
    cpusetCpus: container?.cpusetCpus || undefined,
    cpusetMems: container?.cpusetMems || undefined,
  };
};
