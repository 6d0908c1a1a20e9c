// The ways from a user with a token to a manager: its port, SSH without sudo, or the manager on this host.
import type { Socket } from "node:net";
import type { Duplex } from "node:stream";
import { fieldError, TswarmError } from "#base/errors.ts";
import { CaDefinition } from "#proto/gen/ca.ts";
import { caDigestOf } from "#proto/model/user.ts";
import { type Connection, connectOver, type Endpoint, hostAndPort } from "#tsctl/connection/client.ts";
import {
  CONNECT_MS,
  dialTcp,
  managerBeside,
  rootWith,
  startTls,
  timedOut,
  verifyManager,
} from "#tsctl/connection/token-tls.ts";
import { isSshHost } from "#tsctl/context.ts";

const MANAGER_PORT = 2377;

/** A TCP connection to a manager. For the socket of an agent, it is the one on the same host. */
export const dialManager = (host: string): Promise<Duplex> => {
  const written = host.startsWith("unix:") ? managerBeside(host.slice("unix:".length)) : host.replace(/^tcp:\/\//, "");
  const address = hostAndPort(/:\d+$/.test(written) ? written : `${written}:${MANAGER_PORT}`);
  return dialTcp(address.host, address.port);
};

const connectTo = async (
  host: string,
  { ca, token }: Endpoint,
  onTime?: (time: number) => void,
): Promise<Connection> => {
  const socket = isSshHost(host)
    ? await (await import("#tsctl/connection/ssh.ts")).dialManagerOverSsh(host)
    : await dialManager(host);
  // A manager that hangs still accepts connections.
  const late = Promise.withResolvers<never>();
  const { remoteAddress, remotePort } = socket as Partial<Socket>;
  const timer = setTimeout(() => late.reject(timedOut(remoteAddress, remotePort)), 2 * CONNECT_MS);
  try {
    const { tls, chain } = await Promise.race([startTls(socket), late.promise]);
    const connection = connectOver(tls, onTime);
    const caDigest = caDigestOf(token!);
    const offered = async (): Promise<string[]> =>
      (await Promise.race([connection.client(CaDefinition).getTrustedCas({}), late.promise])).certificatesPem;
    verifyManager(chain, caDigest === undefined ? ca! : rootWith(caDigest, await offered()), Date.now());
    return connection.withToken(token!);
  } catch (error) {
    socket.destroy();
    throw error;
  } finally {
    clearTimeout(timer);
  }
};

/** `host` may list several, with commas between them. The first manager that answers is used. */
export const connectWithToken = async (endpoint: Endpoint, onTime?: (time: number) => void): Promise<Connection> => {
  if (caDigestOf(endpoint.token!) === undefined && endpoint.ca === undefined)
    throw fieldError(
      "invalid",
      "token",
      "it does not name the cluster's CA",
      "Use a context with --ca, or get a new token with `tsctl user rotate`",
    );
  const errors: unknown[] = [];
  for (const host of endpoint.host.split(",")) {
    try {
      return await connectTo(host.trim(), endpoint, onTime);
    } catch (error) {
      errors.push(error);
    }
  }
  // The answer of a manager says more than the silence of another one.
  throw errors.find((error) => error instanceof TswarmError) ?? errors[0];
};
