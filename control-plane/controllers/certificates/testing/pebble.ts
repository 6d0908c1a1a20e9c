// Debian's pebble, an ACME authority for tests, with its DNS server. It rejects nonces and delays validations at random.
import { type ChildProcess, execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { createServerCertificate } from "#base/node/x509.ts";
import { freePort } from "#base/testing/free-port.ts";
import type { AcmeConfig } from "#proto/gen/route.ts";

export type PebbleOptions = {
  /** Where it listens. All names have this address until `point` changes that. */
  readonly address: string;
  /** In a namespace, DNS has port 53. */
  readonly netns?: string;
  /** Where it fetches challenges. */
  readonly httpPort: number;
  readonly lifetimeSeconds?: number;
  readonly longestDelaySeconds: number;
  /** The address of a DNS server that it asks in place of its own. */
  readonly resolver?: string;
  /** Keys in base64url, by their ids. With these, each account must be bound to one. */
  readonly externalAccounts?: Readonly<Record<string, string>>;
};

export type Pebble = {
  readonly acme: AcmeConfig;
  /** For `--acme-ca`. */
  readonly caFile: string;
  /** The CA of the certificates that it issues. */
  rootPem(): Promise<string>;
  point(host: string, address: string): Promise<unknown>;
  /** Over all its runs. */
  count(what: keyof typeof LOG_LINES): number;
  /** It forgets its accounts, its orders and its CA. */
  stop(): Promise<void>;
  start(): Promise<void>;
  remove(): Promise<void>;
};

const LOG_LINES = {
  accounts: "accounts in memory",
  orders: "Added order",
  validations: "Pulled a task",
  certificates: "Issued certificate",
} as const;

const end = async (child: ChildProcess | undefined): Promise<void> => {
  if (child?.kill("SIGKILL")) await once(child, "exit");
};

export const startPebble = async (options: PebbleOptions): Promise<Pebble> => {
  const { address, netns, httpPort, lifetimeSeconds = 90 * 86_400, longestDelaySeconds, resolver } = options;
  const folder = mkdtempSync(join(tmpdir(), "pebble-"));
  const file = (name: string, text: string): string => {
    writeFileSync(join(folder, name), text);
    return join(folder, name);
  };
  const endpoint = async (): Promise<string> => `${address}:${await freePort()}`;
  const [listenAddress, managementListenAddress, dnsControl] = [await endpoint(), await endpoint(), await endpoint()];
  const dnsAddress = netns && !resolver ? `${address}:53` : await endpoint();
  const directory = `https://${listenAddress}/dir`;
  const { keyPem, certificatePem } = await createServerCertificate([address], Date.now(), 86_400_000);
  const caFile = file("ca.pem", certificatePem);
  const pebble = {
    listenAddress,
    managementListenAddress,
    httpPort,
    certificate: caFile,
    privateKey: file("key.pem", keyPem),
    certificateValidityPeriod: lifetimeSeconds,
    domainBlocklist: ["blocked.example.com"],
    externalAccountBindingRequired: options.externalAccounts !== undefined,
    externalAccountMACKeys: options.externalAccounts,
  };
  const config = file("config.json", JSON.stringify({ pebble }));
  const log = openSync(join(folder, "log"), "a");
  const env = {
    PATH: process.env.PATH,
    PEBBLE_WFE_NONCEREJECT: "25",
    PEBBLE_VA_SLEEPTIME: String(longestDelaySeconds + 1),
  };
  const enter = netns ? ["nsenter", `--net=/run/netns/${netns}`] : [];
  const launch = (...words: string[]): ChildProcess =>
    spawn("setpriv", ["--pdeathsig=KILL", ...enter, ...words], { env, stdio: ["ignore", log, log] });
  const curl = async (...args: string[]): Promise<string> => {
    const flags = ["-fsS", "--cacert", caFile, "--retry", "30", "--retry-delay", "1", "--retry-connrefused"];
    return (await promisify(execFile)("env", [...enter, "curl", ...flags, ...args], { env })).stdout;
  };

  const onlyDns = ["-http01=", "-https01=", "-tlsalpn01=", "-defaultIPv6=", `-defaultIPv4=${address}`];
  const dns = launch("pebble-challtestsrv", ...onlyDns, `-dns01=${dnsAddress}`, `-management=${dnsControl}`);
  let authority: ChildProcess | undefined;
  const start = async (): Promise<void> => {
    authority = launch("pebble", "-strict", "-config", config, "-dnsserver", resolver ? `${resolver}:53` : dnsAddress);
    await curl(directory);
  };
  await start();
  return {
    acme: { email: "ops@example.com", directory, caPem: certificatePem },
    caFile,
    rootPem: () => curl(`https://${managementListenAddress}/roots/0`),
    async point(host, to) {
      for (const action of ["clear-a", "add-a"])
        await curl("-d", JSON.stringify({ host, addresses: [to] }), `http://${dnsControl}/${action}`);
    },
    count: (what) => readFileSync(join(folder, "log"), "utf8").split(LOG_LINES[what]).length - 1,
    start,
    stop: () => end(authority),
    async remove() {
      await Promise.all([end(authority), end(dns)]);
      closeSync(log);
      rmSync(folder, { recursive: true });
    },
  };
};
