// HTTP requests that run during the upgrade test, each with a new connection.
import { connect as connectTls } from "node:tls";
import { httpRequest, statusOf } from "#net/probe/http.ts";
import { connectTcp, probeTcp, receive } from "#net/probe/tcp.ts";
import { sleep } from "#test-cluster/harness/namespaces/system.ts";

type Tls = { readonly host: string; readonly ca: string };

export type Route = {
  readonly name: string;
  readonly netns: string;
  readonly address: string;
  readonly port: number;
  /** Use HTTPS, and require a certificate of this CA for this host. */
  readonly tls?: Tls;
  /** A policy must refuse each connection. A refusal then counts as the answer. */
  readonly isDenied?: boolean;
  /** Each request takes seconds, so that a connection is open whenever a node is switched. */
  readonly isSlow?: boolean;
};

export type Traffic = {
  /** Ends the requests. Returns how many were answered on each route, and a text for each that has failed. */
  stop(): Promise<{ readonly name: string; readonly answered: number; readonly failed: readonly string[] }[]>;
};

const PAUSE_MS = 200;
const TIMEOUT_MS = 10_000;

const httpsFailure = async ({ netns, address, port }: Route, { host, ca }: Tls): Promise<string | undefined> => {
  const { measured, socket } = await connectTcp(netns, { address, port, timeoutMs: TIMEOUT_MS });
  if (socket === undefined) return measured.outcome;
  const secure = connectTls({ socket, servername: host, ca });
  let failure = "no response";
  secure.on("error", ({ code, message }: NodeJS.ErrnoException) => (failure = code ?? message));
  secure.write(httpRequest("GET /hostname", host));
  const status = statusOf((await receive(secure, TIMEOUT_MS, (bytes) => bytes.includes("\n"))).bytes);
  secure.destroy();
  if (status === 200) return undefined;
  return status === 0 ? failure : `status ${status}`;
};

const slowFailure = async ({ netns, address, port }: Route): Promise<string | undefined> => {
  const { measured, socket } = await connectTcp(netns, { address, port, timeoutMs: TIMEOUT_MS });
  if (socket === undefined) return measured.outcome;
  const answer = receive(
    socket.on("error", () => {}),
    3 * TIMEOUT_MS,
    (bytes) => bytes.includes("\n"),
  );
  for (const byte of Buffer.from(httpRequest("GET /hostname", address))) {
    socket.write(Uint8Array.of(byte));
    await sleep(30);
  }
  const status = statusOf((await answer).bytes);
  socket.destroy();
  return status === 200 ? undefined : "an open connection has ended";
};

/** Sends one request. Returns what went wrong, if anything. */
export const failureOn = async (route: Route): Promise<string | undefined> => {
  const { netns, address, port, tls, isDenied } = route;
  if (tls !== undefined) return httpsFailure(route, tls);
  if (route.isSlow) return slowFailure(route);
  const probe = { address, port, timeoutMs: TIMEOUT_MS, httpPath: "/hostname", httpHost: address, hold: undefined };
  const { outcome, httpStatus } = await probeTcp(netns, probe);
  if (isDenied) return outcome === "refused" ? undefined : `${outcome} instead of refused`;
  if (httpStatus === 200) return undefined;
  return outcome === "answered" ? "no response" : outcome;
};

/** Such as "2 × refused, 1 × timeout". */
export const counted = (texts: readonly string[]): string =>
  [...Map.groupBy(texts, (text) => text)].map(([text, same]) => `${same.length} × ${text}`).join(", ");

/** @param phase returns what the test is doing, for the texts */
export const startTraffic = (routes: readonly Route[], phase: () => string): Traffic => {
  let isStopped = false;
  const repeat = async (route: Route) => {
    const failed: string[] = [];
    let answered = 0;
    for (; !isStopped; await sleep(route.isSlow ? 1 : PAUSE_MS)) {
      const began = phase();
      const failure = await failureOn(route);
      if (failure === undefined) answered++;
      else failed.push(`${failure} ${began}`);
    }
    return { name: route.name, answered, failed };
  };
  const results = Promise.all(routes.map(repeat));
  return {
    stop() {
      isStopped = true;
      return results;
    },
  };
};
