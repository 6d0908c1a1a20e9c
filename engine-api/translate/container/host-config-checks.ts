// Docker's rules for fields of HostConfig that lose their form in a container's spec. Clients look for the words of the errors.
import { TswarmError } from "#base/errors.ts";
import type { Fields } from "#engine-api/translate/fields.ts";

const MILLISECOND_US = 1_000;
const SECOND_US = 1_000_000;

const conflictOf = (host: Fields): string | undefined => {
  const [quota, period] = [host.integer("CpuQuota"), host.integer("CpuPeriod")];
  if (host.integer("NanoCpus") > 0 && (quota > 0 || period > 0))
    return `Conflicting options: Nano CPUs and CPU ${period > 0 ? "Period" : "Quota"} cannot both be set`;
  if (period !== 0 && (period < MILLISECOND_US || period > SECOND_US))
    return "CPU cfs period can not be less than 1ms (i.e. 1000) or larger than 1s (i.e. 1000000)";
  if (quota > 0 && quota < MILLISECOND_US) return "CPU cfs quota can not be less than 1ms (i.e. 1000)";
  if (host.integer("Memory") > 0 && host.integer("Memory") < host.integer("MemoryReservation"))
    return "Minimum memory limit can not be less than memory reservation limit";
  if (host.text("NetworkMode") === "host" && host.texts("Links").length > 0)
    return "conflicting options: host type networking can't be used with links. This would result in undefined behavior";
  if (host.text("NetworkMode").startsWith("container:") && host.texts("Links").length > 0)
    return "conflicting options: container type network can't be used with links. This would result in undefined behavior";
  return undefined;
};

/** Throws `invalid` for settings that contradict each other. @param host HostConfig, or the body of an update */
export const checkConflicts = (host: Fields): void => {
  const conflict = conflictOf(host);
  if (conflict !== undefined) throw new TswarmError("invalid", conflict);
};
