// Begins a request every 10 ms, whatever has become of the earlier ones. For each it prints the time of its start, and whether
// it has avoided the lost host. It ends with its standard input.
// Arguments: `connect HOST PORT`, or `resolve NAME LOST_ADDRESS…`
import { Resolver } from "node:dns/promises";
import { connect, isIP } from "node:net";

const PERIOD_MS = 10;
/** Ends before TCP repeats its first packet, which could reach another backend. */
const TIMEOUT_MS = 800;

const [kind, name = "", ...rest] = process.argv.slice(2);
const resolver = new Resolver({ timeout: TIMEOUT_MS, tries: 1 });
resolver.setServers(["127.0.0.11"]);
const host = isIP(name) ? name : (await resolver.resolve4(name))[0]!;

const connects = (): Promise<boolean> => {
  const socket = connect(Number(rest[0]), host);
  return new Promise<boolean>((resolve) => {
    socket.on("connect", () => resolve(true)).on("error", () => resolve(false));
    // If this process was stalled, the socket's event comes first.
    setTimeout(() => setImmediate(resolve, false), TIMEOUT_MS);
  }).finally(() => socket.destroy());
};

const resolves = (): Promise<boolean> => {
  // A resolver caches its answers.
  const fresh = new Resolver({ timeout: TIMEOUT_MS, tries: 1 });
  fresh.setServers(resolver.getServers());
  return fresh.resolve4(name).then(
    (addresses) => !addresses.some((address) => rest.includes(address)),
    () => false,
  );
};

setInterval(async () => {
  const at = Date.now();
  console.log(JSON.stringify({ at, isGood: await (kind === "connect" ? connects() : resolves()) }));
}, PERIOD_MS);
process.stdin.resume().on("end", () => process.exit(0));
