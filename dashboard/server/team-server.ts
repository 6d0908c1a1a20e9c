// Serves the page to a team, over TLS. Everybody can load the page itself. Its data needs the token or the certificate of a
// viewer. A header has the token, not a cookie: browsers send cookies to all ports of a host, which may belong to
// containers. So no other site can use it either.
import type { IncomingMessage, ServerResponse } from "node:http";
import { createServer } from "node:https";
import type { AddressInfo, Server } from "node:net";
import { hostname } from "node:os";
import type { TLSSocket } from "node:tls";
import { TswarmError } from "#base/errors.ts";
import { credentialOf } from "#base/node/credential.ts";
import { withPort } from "#base/text/host-port.ts";
import { answerData, answerFile, answerText, type DashboardFiles, isData } from "#dashboard/server/answers.ts";
import type { DashboardServer } from "#dashboard/server/http-server.ts";
import type { Session } from "#dashboard/server/session.ts";
import type { Sessions } from "#dashboard/server/sessions.ts";
import { createSignInLimit, networkOf } from "#dashboard/server/sign-in-limit.ts";

export type TeamOptions = {
  readonly host: string;
  readonly port: number;
  /** PEM */
  readonly tls: { readonly key: string; readonly cert: string };
  readonly files: DashboardFiles;
  readonly sessions: Sessions;
  readonly now: () => number;
  /** Called for each wrong token or certificate with the client's address. */
  readonly onRefused: (address: string) => void;
};

export const MAX_CONNECTIONS = 500;
/** Of one client, with or without a token. A browser has up to 6. */
export const MAX_OF_CLIENT = 100;
const HANDSHAKE_MS = 10_000;

/** Of the token, or else of the client's certificate. TLS has proved that the client has its private key. */
const givenCredential = ({ headers, socket }: IncomingMessage, now: number): string | undefined => {
  const token = /^Bearer (\S+)$/.exec(headers.authorization ?? "")?.[1];
  if (token !== undefined) return credentialOf(token);
  const certificate = (socket as TLSSocket).getPeerX509Certificate();
  if (certificate === undefined) return undefined;
  const isValid = Date.parse(certificate.validFrom) <= now && now < Date.parse(certificate.validTo);
  return isValid ? credentialOf(certificate.raw) : undefined;
};

/** Browsers say where a request comes from. Pages of other sites may not even send one. */
const isFromOtherSite = ({ headers }: IncomingMessage): boolean =>
  !["same-origin", "none", undefined].includes(headers["sec-fetch-site"] as string | undefined);

/** Otherwise a single client could occupy all connections, and nobody else could load the page. */
const limitClients = (server: Server): void => {
  const open = new Map<string, number>();
  server.on("connection", (socket) => {
    const client = networkOf(socket.remoteAddress ?? "");
    const count = open.get(client) ?? 0;
    if (count >= MAX_OF_CLIENT) return void socket.destroy();
    open.set(client, count + 1);
    socket.once("close", () => {
      const left = open.get(client)! - 1;
      if (left > 0) open.set(client, left);
      else open.delete(client);
    });
  });
};

export const startTeamServer = async (options: TeamOptions): Promise<DashboardServer> => {
  const { host, port, tls, files, sessions, now, onRefused } = options;
  const limit = createSignInLimit(now);

  /** Answers and returns undefined if the client may not read the data. */
  const signIn = async (request: IncomingMessage, response: ServerResponse): Promise<Session | undefined> => {
    const credential = givenCredential(request, now());
    const known = credential === undefined ? undefined : sessions.current(credential);
    if (known !== undefined) return known;
    const address = request.socket.remoteAddress ?? "";
    if (credential === undefined) answerText(response, 401, "Sign in with a token, or with a certificate.");
    else if (!limit.begin(address)) answerText(response, 429, "There were too many attempts. Try again in a minute.");
    else
      try {
        return await sessions.open(credential);
      } catch (thrown) {
        const { code, message } = TswarmError.from(thrown);
        const isUnknown = code === "unauthenticated";
        if (isUnknown) {
          limit.fail(address);
          onRefused(address);
        }
        answerText(response, isUnknown ? 401 : 503, isUnknown ? "No viewer has this token or certificate." : message);
      } finally {
        limit.end();
      }
    return undefined;
  };

  const handle = async (request: IncomingMessage, response: ServerResponse): Promise<void> => {
    // Null for paths such as "//".
    const url = URL.parse(request.url ?? "/", "https://localhost");
    const name = url?.pathname.slice(1) ?? "";
    if (request.method !== "GET") return answerText(response, 405, "This server is read-only.");
    if (url === null || !isData(name)) {
      if (url === null || !answerFile(request, response, files, name))
        answerText(response, 404, "There is no such file.");
      return;
    }
    if (isFromOtherSite(request)) return answerText(response, 403, "Other sites can't read this page.");
    const session = await signIn(request, response);
    if (session !== undefined && !response.destroyed) answerData(request, response, session, name, url.searchParams);
  };

  const server = createServer(
    {
      ...tls,
      minVersion: "TLSv1.3",
      // The managers know the certificates of viewers, so these need no common CA.
      requestCert: true,
      rejectUnauthorized: false,
      handshakeTimeout: HANDSHAKE_MS,
    },
    (request, response) => void handle(request, response),
  );
  server.maxConnections = MAX_CONNECTIONS;
  limitClients(server);
  await new Promise<void>((resolve, reject) => server.once("error", reject).listen(port, host, resolve));
  const address = server.address() as AddressInfo;
  const name = host === "0.0.0.0" || host === "::" ? hostname() : host;
  return {
    url: `https://${withPort(name, address.port)}/`,
    close() {
      sessions.stop();
      server.close();
      server.closeAllConnections();
    },
  };
};
