// Hostnames of containers. They are checked when a service is created. The node checks them again after it has filled
// in the templates.
import type { Problem } from "#base/errors.ts";

/** The limit for a DNS label (RFC 1035 section 2.3.4). sethostname(2) accepts 64 characters. */
export const MAX_LENGTH = 63;
const HOSTNAME = /^[a-zA-Z0-9](?:[a-zA-Z0-9._-]*[a-zA-Z0-9])?$/;

/** Returns undefined if the hostname is valid. */
export const hostnameProblem = (name: string): Problem | undefined => {
  if (name.length > MAX_LENGTH)
    return { reason: `${JSON.stringify(name)} has ${name.length} characters`, remedy: `Use at most ${MAX_LENGTH}` };
  if (HOSTNAME.test(name)) return undefined;
  return {
    reason: `${JSON.stringify(name)} is not a valid hostname`,
    remedy: "Use letters, digits, . - and _; begin and end with a letter or digit",
  };
};
