// The flags with which `cluster init`, `restore` and `update` name an etcd cluster.
import type { Command } from "commander";
import { fieldError, throwIfInvalid } from "#base/errors.ts";
import type { Datastore } from "#proto/gen/datastore.ts";
import { DEFAULT_PREFIX, datastoreIssues, ENDPOINTS_REMEDY, isEndpoint } from "#proto/model/datastore.ts";
import type { Cli } from "#tsctl/cli.ts";
import { readTextOf } from "#tsctl/flags/read-file.ts";

export type DatastoreFlags = {
  readonly datastore?: string;
  readonly datastoreCa?: string;
  readonly datastoreCert?: string;
  readonly datastoreKey?: string;
  readonly datastorePrefix?: string;
};

const CLIENT_PORT = 2379;

export const datastoreOptions = (command: Command, purpose: string): Command =>
  command
    .option("--datastore <etcd://host:port,...>", purpose)
    .option("--datastore-ca <file>", "CA certificates of an etcd with TLS")
    .option("--datastore-cert <file>", "client certificate for etcd, which all managers use")
    .option("--datastore-key <file>", "private key of that certificate");

export const newDatastoreOptions = (command: Command): Command =>
  datastoreOptions(command, "keep the cluster's state in etcd instead of on the managers").option(
    "--datastore-prefix <prefix>",
    `prefix of this cluster's keys in etcd (default: ${DEFAULT_PREFIX})`,
  );

/** Also accepts the list that etcdctl takes. `scheme` is "etcd", "http" or "https". */
const parseEndpoints = (text: string): { endpoints: string[]; scheme: string } => {
  const invalid = (reason: string, remedy = ENDPOINTS_REMEDY) => fieldError("invalid", "--datastore", reason, remedy);
  if (text.includes("@"))
    throw invalid("passwords are not supported", "Authenticate with --datastore-cert and --datastore-key");
  const scheme = /^\s*(etcd|https?):\/\//.exec(text)?.[1];
  if (scheme === undefined) throw invalid("it must begin with etcd://");
  const endpoints = text.split(",").map((item) => {
    const address = item.trim().replace(`${scheme}://`, "").replace(/\/$/, "");
    const endpoint = /:\d+$/.test(address) ? address : `${address}:${CLIENT_PORT}`;
    if (!isEndpoint(endpoint)) throw invalid(`${JSON.stringify(address)} is not a host with a port`);
    return endpoint;
  });
  return { endpoints: [...new Set(endpoints)], scheme };
};

const readPem = async (cli: Cli, flag: string, path: string | undefined): Promise<string> => {
  if (path === undefined) return "";
  const text = (await readTextOf(cli, flag, path)).replace(/\r\n?/g, "\n");
  if (text.trim() === "") throw fieldError("invalid", flag, `${path} is empty`, "Give a file in PEM format");
  return text;
};

export const isDatastoreFlag = (name: string): boolean => name.startsWith("datastore");

/** Undefined without any of the flags. The fields of missing ones are empty. */
export const readDatastoreChange = async (cli: Cli, flags: DatastoreFlags): Promise<Datastore | undefined> => {
  if (!Object.keys(flags).some(isDatastoreFlag)) return undefined;
  const given = flags.datastore === undefined ? undefined : parseEndpoints(flags.datastore);
  const caPem = await readPem(cli, "--datastore-ca", flags.datastoreCa);
  const certPem = await readPem(cli, "--datastore-cert", flags.datastoreCert);
  const keyPem = await readPem(cli, "--datastore-key", flags.datastoreKey);
  const tls = given?.scheme === "https" || caPem !== "" || certPem !== "";
  if (tls && given?.scheme === "http")
    throw fieldError("invalid", "--datastore", "http:// uses no certificates", "Write etcd://");
  return { endpoints: given?.endpoints ?? [], prefix: "", tls, caPem, certPem, keyPem };
};

export const readDatastore = async (cli: Cli, flags: DatastoreFlags): Promise<Datastore | undefined> => {
  const change = await readDatastoreChange(cli, flags);
  if (change === undefined) return undefined;
  if (flags.datastore === undefined) throw fieldError("invalid", "--datastore", "it is missing", ENDPOINTS_REMEDY);
  const datastore = { ...change, prefix: flags.datastorePrefix?.replace(/\/+$/, "") ?? DEFAULT_PREFIX };
  throwIfInvalid("The datastore", datastoreIssues(datastore));
  return datastore;
};

export const datastoreHelp = ({ prefix }: Datastore): string =>
  `The state is encrypted in etcd, under ${prefix}. If all managers are lost, only the join token for managers opens it, or with\n` +
  "autolock the unlock key. Keep the current one in a safe place.\n";
