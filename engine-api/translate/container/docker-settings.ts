// Docker's clients expect to read back what they wrote, in the same form. What a container's spec can't say is kept with it.

import { type Fields, fieldsOf } from "#engine-api/translate/fields.ts";
import { isEmpty } from "#engine-api/translate/omit-empty.ts";
import type { Task } from "#proto/gen/types.ts";
import { quotaToNanoCpus } from "#specs/quantities.ts";

export type DockerSettings = {
  /** HostConfig without empty values. */
  readonly host: Readonly<Record<string, unknown>>;
  /** Variables without a value: they have none in the container either. */
  readonly unsetEnv: readonly string[];
  /** The paths of volumes without a name. */
  readonly volumes: readonly string[];
  /** Fields of Config that only clients use. */
  readonly flags: Readonly<Record<string, boolean>>;
  /** The client has sent no StopTimeout. */
  readonly hasDefaultGrace?: boolean;
  /** PidsLimit while there is no limit. */
  readonly noPidsLimit?: 0;
};

const NONE: DockerSettings = { host: {}, unsetEnv: [], volumes: [], flags: {} };

/** These fields of HostConfig follow from the spec, which can change. */
const LIVE = new Set(
  "AutoRemove CapAdd CapDrop MemorySwappiness CpuShares CpusetCpus CpusetMems LogConfig MaskedPaths ReadonlyPaths Memory MemorySwap MemoryReservation NanoCpus PidsLimit RestartPolicy ContainerIDFile ConsoleSize SecurityOpt Annotations BlkioWeight BlkioWeightDevice OomKillDisable".split(
    " ",
  ),
);

/** @param body of `POST /containers/create` */
export const settingsToKeep = (body: Fields): string => {
  // docker-py writes the runtime beside HostConfig.
  const given = { Runtime: body.text("Runtime"), ...body.object("HostConfig").sent };
  const host = Object.entries(given).filter(([key, value]) => !LIVE.has(key) && !isEmpty(value));
  const unsetEnv = body.texts("Env").filter((line) => !line.includes("="));
  const volumes = Object.keys(body.object("Volumes").sent);
  const flags = {
    AttachStdin: body.flag("AttachStdin"),
    AttachStdout: body.flag("AttachStdout"),
    AttachStderr: body.flag("AttachStderr"),
    ...(body.flag("NetworkDisabled") && { NetworkDisabled: true }),
  };
  return JSON.stringify({
    host: Object.fromEntries(host),
    unsetEnv,
    volumes,
    flags,
    hasDefaultGrace: !body.has("StopTimeout"),
  });
};

/** @param text from `settingsToKeep`, or empty for containers of other clients */
export const keptSettings = (text: string): DockerSettings => (text === "" ? NONE : { ...NONE, ...JSON.parse(text) });

/** The limit of CPUs in the form in which the client has written it: as a number, or as a quota in each period. */
export const cpuLimit = ({ spec }: Task) => {
  const host = fieldsOf(keptSettings(spec!.container!.dockerSettings).host);
  const [CpuQuota, CpuPeriod] = [host.integer("CpuQuota"), host.integer("CpuPeriod")];
  const nanoCpus = spec!.limits?.nanoCpus ?? 0;
  // `tsctl update` only changes the number.
  const isQuota = quotaToNanoCpus(CpuQuota, CpuPeriod) === nanoCpus;
  return isQuota ? { NanoCpus: 0, CpuQuota, CpuPeriod } : { NanoCpus: nanoCpus, CpuQuota: 0, CpuPeriod: 0 };
};

/**
 * The fields of an update of a container that change its limit of CPUs. A quota and its period can be changed separately, and the
 * quota -1 removes the limit.
 * @param body of `POST /containers/{id}/update`
 */
export const cpuUpdate = (
  task: Task,
  body: Fields,
): { readonly nanoCpus?: number; readonly dockerSettings?: string } => {
  if (body.integer("NanoCpus") !== 0) return { nanoCpus: body.integer("NanoCpus") };
  if (body.integer("CpuQuota") === 0 && body.integer("CpuPeriod") === 0) return {};
  const before = cpuLimit(task);
  const CpuQuota = body.integer("CpuQuota") || before.CpuQuota;
  const CpuPeriod = body.integer("CpuPeriod") || before.CpuPeriod;
  const nanoCpus = CpuQuota === 0 ? before.NanoCpus : quotaToNanoCpus(CpuQuota, CpuPeriod);
  const text = task.spec!.container!.dockerSettings;
  // Containers of other clients are described from their specs alone.
  if (text === "") return { nanoCpus };
  const kept = keptSettings(text);
  return { nanoCpus, dockerSettings: JSON.stringify({ ...kept, host: { ...kept.host, CpuQuota, CpuPeriod } }) };
};

/** Like `cpuUpdate`, with the limit of processes. Both 0 and -1 remove that, and clients then read 0 instead of null. */
export const limitsUpdate = (
  task: Task,
  body: Fields,
  version: number,
): ReturnType<typeof cpuUpdate> & { readonly pids?: number } => {
  const cpu = cpuUpdate(task, body);
  // Clients before version 1.40 always send the field.
  if (!body.has("PidsLimit") || version < 40) return cpu;
  const pids = Math.max(0, body.integer("PidsLimit"));
  const text = cpu.dockerSettings ?? task.spec!.container!.dockerSettings;
  if (text === "") return { ...cpu, pids };
  return { ...cpu, pids, dockerSettings: JSON.stringify({ ...keptSettings(text), noPidsLimit: 0 }) };
};
