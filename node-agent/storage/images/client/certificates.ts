// The CAs and the client certificate for a registry: containers-certs.d(5).
import { existsSync, lstatSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import {
  createSecureContext,
  getCACertificates,
  rootCertificates,
  type SecureContext,
  setDefaultCACertificates,
} from "node:tls";
import { LRUCache } from "lru-cache";
import { CA_BUNDLES } from "#base/ca-bundles.ts";
import { badConfiguration } from "./failure.ts";
import { containersPaths, type HostConfig, pathsIn } from "./host-config.ts";
import type { Endpoint } from "./registries-conf.ts";

/** Parsing the system's CAs is slow. */
const contexts = new LRUCache<string, SecureContext>({ max: 8 });

const read = (path: string): string => readFileSync(path, "utf8");

const systemFiles = (config: HostConfig): { system: string[]; loose: string[] } => {
  const system = CA_BUNDLES.map((path) => join(config.root, path)).filter(existsSync);
  // Go reads the whole folder. Its links lead to the CAs that the bundle has too.
  const loose = pathsIn(join(config.root, "etc/ssl/certs")).filter(
    (path) => !system.includes(path) && lstatSync(path).isFile(),
  );
  return { system, loose };
};

/** Node.js checks the certificate of a proxy against the CAs of the process, and has no option for others. */
export const trustSystemCas = (config: HostConfig): void => {
  const { system, loose } = systemFiles(config);
  setDefaultCACertificates([...rootCertificates, ...getCACertificates("extra"), ...[...system, ...loose].map(read)]);
};

/** Returns the same object until a file changes. */
export const secureContextFor = (config: HostConfig, { host, isInsecure }: Endpoint): SecureContext => {
  try {
    const folders = [...containersPaths(config, "certs.d"), join(config.root, "etc/docker/certs.d")];
    const own = folders.flatMap((folder) => pathsIn(join(folder, host))).filter(existsSync);
    const { system, loose } = systemFiles(config);
    const key = JSON.stringify([
      isInsecure,
      [...own, ...system, ...loose].map((path) => [path, statSync(path).ctimeMs]),
    ]);
    const known = contexts.get(key);
    if (known !== undefined) return known;
    const roots = system.length > 0 ? system.map(read) : rootCertificates;
    const client = own.find((path) => path.endsWith(".cert"));
    const context = createSecureContext({
      ca: isInsecure ? [] : [...roots, ...loose.map(read), ...own.filter((path) => path.endsWith(".crt")).map(read)],
      // As in Go, ca.crt may have an intermediate CA, or the server's own certificate.
      allowPartialTrustChain: true,
      cert: client && read(client),
      key: client && read(client.replace(/cert$/, "key")),
    });
    contexts.set(key, context);
    return context;
  } catch (error) {
    throw badConfiguration(`certs.d/${host}`, error);
  }
};
