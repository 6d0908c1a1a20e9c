// The ports of EXPOSE instructions, as the configuration of an image lists them. Pure.
import { fieldError } from "#base/errors.ts";

const MAX_PORT = 65_535;
/** All ports of the three protocols. A short text can repeat the largest range thousands of times. */
const MAX_COUNT = 3 * (MAX_PORT + 1);
/** Docker ignores a port of the host, as in "8080:80". */
const PORTS = /^(?:\S*:)?(\d+)(?:-(\d+))?(?:\/(tcp|udp|sctp)?)?$/i;

/** Converts "80", "80/UDP" and "8000-8002" to one key for each port, such as "80/tcp". Throws `invalid` for other words. */
export const exposedPorts = (words: readonly string[]): Readonly<Record<string, object>> => {
  const ports: Record<string, object> = {};
  let count = 0;
  for (const word of words) {
    const [, from, to = from, protocol = "tcp"] = PORTS.exec(word) ?? [];
    const [first, last] = [Number(from), Number(to)];
    if (!(first <= last && last <= MAX_PORT))
      throw fieldError("invalid", "EXPOSE", `"${word}" is not a port`, "Write it as 80, 80/udp or 8000-8002");
    count += last - first + 1;
    if (count > MAX_COUNT) throw fieldError("invalid", "EXPOSE", "it has too many ports", "List each port once");
    for (let port = first; port <= last; port++) ports[`${port}/${protocol.toLowerCase()}`] = {};
  }
  return ports;
};
