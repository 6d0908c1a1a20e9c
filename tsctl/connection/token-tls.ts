// Connects to a manager for a user with a token. The token has the digest of the cluster's CA, so the client needs no file. It
// asks the server for that CA, and verifies the server with it, before it sends the token on the same connection.
import { X509Certificate } from "node:crypto";
import { connect as connectSocket } from "node:net";
import type { Duplex } from "node:stream";
import { connect as connectTls, type TLSSocket } from "node:tls";
import { fieldError, TswarmError } from "#base/errors.ts";
import { readManagerAddress } from "#base/node/manager-address.ts";
import { certificateDigest } from "#base/node/pki.ts";
import { USER_SERVER_NAME } from "#proto/rpc/user-connections.ts";

/** For each address. A host that is down often does not answer at all. */
export const CONNECT_MS = 5_000;

/** With the address, like the errors of the system. */
export const timedOut = (address?: string, port?: number): Error =>
  Object.assign(new Error("no answer"), { code: "ETIMEDOUT", address, port });

/** The address of the manager on the host of this socket. */
export const managerBeside = (agentSocket: string): string => {
  try {
    return readManagerAddress(agentSocket);
  } catch (cause) {
    if (cause instanceof TswarmError) throw cause;
    throw fieldError(
      "unavailable",
      "host",
      "no manager runs there, and only managers accept tokens",
      "Name a manager",
      cause,
    );
  }
};

export const dialTcp = (host: string, port: number): Promise<Duplex> =>
  new Promise((resolve, reject) => {
    const socket = connectSocket({
      host,
      port,
      timeout: CONNECT_MS,
      noDelay: true,
      keepAlive: true,
      keepAliveInitialDelay: 30_000,
    });
    socket.once("error", reject).once("timeout", () => socket.destroy(timedOut(host, port)));
    socket.once("connect", () => resolve(socket.setTimeout(0)));
  });

/** The server is not verified yet. Read its certificates at once, because HTTP/2 hides the socket. */
export const startTls = (socket: Duplex): Promise<{ readonly tls: TLSSocket; readonly chain: X509Certificate[] }> =>
  new Promise((resolve, reject) => {
    const tls = connectTls({ socket, servername: USER_SERVER_NAME, ALPNProtocols: ["h2"], rejectUnauthorized: false });
    tls.once("error", reject).once("secureConnect", () => {
      const own = tls.getPeerX509Certificate();
      resolve({ tls, chain: [own, own?.issuerCertificate].filter((certificate) => certificate !== undefined) });
    });
  });

const isSignedBy = (certificate: X509Certificate, issuer: X509Certificate): boolean =>
  issuer.ca && certificate.checkIssued(issuer) && certificate.verify(issuer.publicKey);

const refused = (reason: string, remedy: string): TswarmError => fieldError("unauthenticated", "token", reason, remedy);

/** The one of the server's CAs that the token names. */
export const rootWith = (caDigest: string, offered: readonly string[]): string => {
  const root = offered.find((pem) => certificateDigest(pem) === caDigest);
  if (root !== undefined) return root;
  throw refused(
    "it belongs to another cluster, or to a CA that was replaced",
    "Check the address. After `tsctl cluster ca --rotate`, an admin must make new tokens with `tsctl user rotate`",
  );
};

/**
 * Throws `unauthenticated` unless the server is a manager of this CA.
 * @param chain the server's certificate. During a rotation, that of the new CA follows, signed by the old one
 */
export const verifyManager = ([own, cross]: readonly X509Certificate[], rootPem: string, now: number): void => {
  const root = new X509Certificate(rootPem);
  const isCrossSigned = own && cross && isSignedBy(own, cross) && isSignedBy(cross, root);
  if (
    own === undefined ||
    !(isSignedBy(own, root) || isCrossSigned) ||
    !own.subject.split("\n").includes("OU=tswarm-manager")
  )
    throw refused("it was not sent, because the server is not a manager of its cluster", "Check the address");
  if (now < Date.parse(own.validFrom) || now > Date.parse(own.validTo))
    throw refused(
      "it was not sent, because the manager's certificate is not valid now",
      "Check the clock of this machine",
    );
};
