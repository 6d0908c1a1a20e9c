// The client of the grid. It runs in the network namespace of a container, a host or an outside machine.
//   client.ts ask WAIT_MS PROBES   sends all probes at once, and prints their results as JSON
//   client.ts hold PROBES          keeps a connection for each probe busy until stdin ends, and prints the errors as JSON
import { createSocket } from "node:dgram";
import { Resolver } from "node:dns/promises";
import { once } from "node:events";
import { Agent, get, type IncomingMessage } from "node:http";
import { isIP } from "node:net";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";

export type Probe = {
  /** `dns` only resolves the target. */
  readonly protocol: "tcp" | "udp" | "dns";
  readonly family: 4 | 6;
  /** An address, or a name for the DNS server of a container. */
  readonly target: string;
  readonly port: number;
  readonly source?: string | undefined;
};

export type Result = { readonly answer: string } | { readonly error: string };

const RESEND_MS = 500;
const BUSY_MS = 50;
const HELD_REQUEST_MS = 60_000;

const resolve = async ({ target, family }: Probe, waitMs: number): Promise<string> => {
  if (isIP(target) !== 0) return target;
  const resolver = new Resolver({ timeout: waitMs, tries: 1 });
  resolver.setServers(["127.0.0.11"]);
  return (await (family === 4 ? resolver.resolve4(target) : resolver.resolve6(target)))[0]!;
};

const askTcp = async ({ port, source }: Probe, host: string, waitMs: number, agent = new Agent()): Promise<string> => {
  const options = { host, port, localAddress: source, agent, signal: AbortSignal.timeout(waitMs) };
  return text(await new Promise<IncomingMessage>((done, fail) => get(options, done).on("error", fail)));
};

/** The socket is connected, so an answer from another address does not count. */
const askUdp = async ({ family, port, source }: Probe, host: string, waitMs: number): Promise<string> => {
  const socket = createSocket(`udp${family}`);
  const send = (): void => socket.send("?");
  let timer: NodeJS.Timeout | undefined;
  socket.once("connect", () => {
    send();
    timer = setInterval(send, RESEND_MS);
  });
  socket.bind(0, source, () => socket.connect(port, host));
  try {
    return String((await once(socket, "message", { signal: AbortSignal.timeout(waitMs) }))[0]);
  } finally {
    clearInterval(timer);
    socket.close();
  }
};

const reasonOf = (error: Error): string => (error.name === "AbortError" ? "no answer" : error.message);

const ask = async (probe: Probe, waitMs: number): Promise<Result> => {
  try {
    const address = await resolve(probe, waitMs);
    if (probe.protocol === "dns") return { answer: address };
    return { answer: (await (probe.protocol === "tcp" ? askTcp : askUdp)(probe, address, waitMs)).trim() };
  } catch (error) {
    return { error: reasonOf(error as Error) };
  }
};

/** Prints an empty line when all connections are open. */
const hold = async (probes: readonly Probe[]): Promise<Result[]> => {
  const connections = await Promise.all(
    probes.map(async (probe) => {
      const address = await resolve(probe, HELD_REQUEST_MS);
      const agent = new Agent({ keepAlive: true });
      const request = (): Promise<string> => askTcp(probe, address, HELD_REQUEST_MS, agent);
      await request();
      return request;
    }),
  );
  console.log();
  process.stdin.resume();
  return Promise.all(
    connections.map(async (request) => {
      try {
        for (; !process.stdin.readableEnded; await sleep(BUSY_MS)) await request();
        return { answer: (await request()).trim() };
      } catch (error) {
        return { error: reasonOf(error as Error) };
      }
    }),
  );
};

const [verb, ...args] = process.argv.slice(2);
const probes: Probe[] = JSON.parse(args.at(-1)!);
const results = verb === "hold" ? hold(probes) : Promise.all(probes.map((probe) => ask(probe, Number(args[0]))));
process.stdout.write(JSON.stringify(await results), () => process.exit());
