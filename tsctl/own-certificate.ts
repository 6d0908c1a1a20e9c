// The certificate of `tsctl dashboard --listen` for teams that have no other one.
import { X509Certificate } from "node:crypto";
import { existsSync, mkdirSync, readFileSync } from "node:fs";
import { hostname, networkInterfaces } from "node:os";
import { dirname } from "node:path";
import { writeFileDurably } from "#base/node/files.ts";

const DAY_MS = 24 * 3_600_000;
/** Some browsers trust no certificate that is valid for longer. */
const VALIDITY_MS = 398 * DAY_MS;
const RENEW_MS = 30 * DAY_MS;

/** The names and addresses under which browsers may reach this host. */
const ownNames = (): string[] => {
  const addresses = Object.values(networkInterfaces()).flatMap((known) => known ?? []);
  return [hostname(), ...addresses.filter(({ scopeid }) => !scopeid).map(({ address }) => address)];
};

/**
 * Returns a self-signed certificate and its key in PEM. They are kept in the file `path`, so that browsers have to accept the
 * certificate only once a year.
 */
export const ownCertificate = async (path: string, now: number): Promise<string> => {
  const known = existsSync(path) ? readFileSync(path, "utf8") : undefined;
  if (known !== undefined && Date.parse(new X509Certificate(known).validTo) > now + RENEW_MS) return known;
  const { createServerCertificate } = await import("#base/node/x509.ts");
  const { certificatePem, keyPem } = await createServerCertificate(ownNames(), now, VALIDITY_MS);
  const pem = `${certificatePem}\n${keyPem}\n`;
  mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
  writeFileDurably(path, pem);
  return pem;
};
