// Docker's rules for the resources of a container on this node. Clients look for the words of the errors.
import { fieldError, TswarmError } from "#base/errors.ts";
import type { Fields } from "#engine-api/translate/fields.ts";
import type { InfoResponse } from "#proto/gen/node.ts";

const MIN_RESERVATION = 6 << 20;

/** Parses "0-2,4". The managers refuse malformed lists, so those have no ranges here. */
const rangesOf = (list: string): { readonly first: number; readonly last: number }[] => {
  const ranges = list.split(",").map((range) => /^(\d+)(?:-(\d+))?$/.exec(range));
  if (!ranges.every((range) => range !== null)) return [];
  return ranges.map(([, first, last = first]) => ({ first: Number(first), last: Number(last) }));
};

/** @param online a list of the kernel, whose ranges never touch each other */
const checkOnline = (what: string, requested: string, online: string): void => {
  const available = rangesOf(online);
  const isOnline = rangesOf(requested).every(({ first, last }) =>
    available.some((range) => range.first <= first && last <= range.last),
  );
  if (isOnline || online === "") return;
  throw new TswarmError(
    "invalid",
    `Requested ${what} are not available - requested ${requested}, available: ${online}`,
  );
};

/** Throws `invalid` for resources that the node can't give. @param host HostConfig, or the body of an update */
export const checkResources = (host: Fields, { description, onlineCpus, onlineMems }: InfoResponse): void => {
  for (const name of ["Memory", "MemoryReservation", "NanoCpus", "CpuShares"])
    if (host.integer(name) < 0)
      throw fieldError("invalid", host.path(name), `${host.integer(name)} is negative`, "Use 0 for the default");
  const reservation = host.integer("MemoryReservation");
  if (reservation > 0 && reservation < MIN_RESERVATION)
    throw new TswarmError("invalid", "Minimum memory reservation allowed is 6MB");
  const nanoCpus = description?.resources?.nanoCpus ?? Number.POSITIVE_INFINITY;
  if (host.integer("NanoCpus") > nanoCpus) {
    const cpus = nanoCpus / 1e9;
    const message = `Range of CPUs is from 0.01 to ${cpus.toFixed(2)}, as there are only ${cpus} CPUs available`;
    throw new TswarmError("invalid", message);
  }
  checkOnline("CPUs", host.text("CpusetCpus"), onlineCpus);
  checkOnline("memory nodes", host.text("CpusetMems"), onlineMems);
};
