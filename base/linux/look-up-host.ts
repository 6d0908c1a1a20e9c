// Looks up hostnames as other programs of the host do. Node's own lookup occupies a thread that file operations need
// too, and with several names a DNS server that does not answer would block all of them.
import { isIP } from "node:net";
import { TswarmError } from "#base/errors.ts";
import { programOutput } from "#base/linux/program.ts";

const LIMIT_MS = 30_000;

/** Returns an address of the host. Throws `not_found` if the name does not exist. */
export const lookUpHost = async (host: string): Promise<string> => {
  if (isIP(host) !== 0) return host;
  const { code, text } = await programOutput(`look up ${host}`, ["/usr/bin/getent", "ahosts", host], LIMIT_MS);
  if (code !== 0) throw new TswarmError("not_found", `there is no host ${host}`);
  return text.split(/\s/, 1)[0]!;
};
