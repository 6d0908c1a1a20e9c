// Listens on local ports, and sends each connection through the tunnel to the current task. No failure of a connection, task,
// node or leader ends the listeners.
import { once } from "node:events";
import { type AddressInfo, createServer, isIP, type Server, type Socket } from "node:net";
import { fieldError, type TswarmError } from "#base/errors.ts";
import { withPort } from "#base/text/host-port.ts";
import { retried } from "#client/retry.ts";
import { resetSocket } from "#proto/rpc/tunnel.ts";
import type { Cli } from "#tsctl/cli.ts";
import { warn, writeLine } from "#tsctl/output/control-characters.ts";
import { openTunnel, type Tunnel } from "./open-tunnel.ts";

/** `local` is 0 for any free port. */
export type PortPair = { readonly local: number; readonly remote: number };

const listenError = (
  host: string,
  { local, remote }: PortPair,
  { code, message }: NodeJS.ErrnoException,
): TswarmError => {
  const remedy = `Choose another one with LOCAL:${remote}, or any free one with :${remote}`;
  if (code === "EADDRINUSE") return fieldError("conflict", "port", `${withPort(host, local)} is in use`, remedy);
  if (code === "EACCES") return fieldError("forbidden", "port", `you may not listen on port ${local}`, remedy);
  return fieldError("invalid", "--address", message, "Give an address of this machine");
};

/** Returns a function for the usable tunnel, which opens a new one if necessary. */
const currentTunnel = (cli: Cli, ref: string, signal: AbortSignal): (() => Promise<Tunnel>) => {
  let tunnel: Tunnel | undefined;
  let opening: Promise<Tunnel> | undefined;
  const open = async (): Promise<Tunnel> => {
    tunnel = await openTunnel(await cli.control(), ref, signal, ({ message }) =>
      warn(cli, `connections were interrupted: ${message}`),
    );
    writeLine(cli.err, `connections go to ${tunnel.task} on node ${tunnel.node}`);
    return tunnel;
  };
  return async () => {
    if (tunnel?.isUsable()) return tunnel;
    opening ??= open().finally(() => {
      opening = undefined;
    });
    return opening;
  };
};

/** Resolves after Ctrl-C. Throws if the target does not run at the start, a port can't be used, or the token has ended. */
export const forwardPorts = async (
  cli: Cli,
  ref: string,
  address: string,
  pairs: readonly PortPair[],
): Promise<void> => {
  if (address !== "localhost" && isIP(address) === 0)
    throw fieldError("invalid", "--address", `"${address}" is no IP address`, "Give one such as 0.0.0.0, or localhost");
  const over = new AbortController();
  const ended = Promise.withResolvers<never>();
  const tunnel = currentTunnel(cli, ref, over.signal);
  const serve = (socket: Socket, port: number): void => {
    socket.on("error", () => {});
    // A conflict means that nothing runs, as between a task and its replacement.
    const isTransient = ({ retryable, code }: TswarmError): boolean =>
      (retryable || code === "conflict") && !socket.destroyed;
    retried({ ...cli, isTransient }, async () => (await tunnel()).connect(socket, port)).catch((error: TswarmError) => {
      if (error.code === "unauthenticated") ended.reject(error);
      else if (!over.signal.aborted) warn(cli, `failed to forward a connection: ${error.message}`);
      resetSocket(socket);
    });
  };
  const servers: Server[] = [];
  const lines: string[] = [];
  const listen = async (host: string, pair: PortPair): Promise<number> => {
    const server = createServer({ allowHalfOpen: true, pauseOnConnect: true }, (socket) => serve(socket, pair.remote));
    await once(server.listen({ host, port: pair.local, backlog: 1_024 }), "listening").catch((error) => {
      throw listenError(host, pair, error);
    });
    servers.push(server.on("error", ({ message }) => warn(cli, `failed to accept a connection: ${message}`)));
    const { port } = server.address() as AddressInfo;
    lines.push(`Forwarding from ${withPort(host, port)} to ${ref}:${pair.remote}`);
    return port;
  };
  try {
    await retried({ ...cli, isTransient: ({ code }) => code === "not_leader" }, tunnel);
    for (const pair of pairs) {
      const local = await listen(address === "localhost" ? "127.0.0.1" : address, pair);
      if (address !== "localhost") continue;
      // IPv6 may be off. But if another program has the port, it would get the clients of "localhost".
      await listen("::1", { ...pair, local }).catch((error: TswarmError) => {
        if (error.code === "conflict") throw error;
      });
    }
    const interrupt = cli.interrupt();
    for (const line of lines) writeLine(cli.out, line);
    if (!interrupt.aborted) await Promise.race([once(interrupt, "abort"), ended.promise]);
  } finally {
    over.abort();
    for (const server of servers) server.close();
  }
};
