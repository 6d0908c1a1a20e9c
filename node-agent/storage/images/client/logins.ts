// The credentials of `tsctl login`.

import { fieldError } from "#base/errors.ts";
import { writeFileDurably } from "#base/node/files.ts";
import { readAuthFile } from "#base/node/stored-credentials.ts";
import {
  type AuthFile,
  authEntry,
  basicAuth,
  type Credential,
  credentialsIn,
  encodeCredential,
  loginScope,
} from "#base/registry-credentials.ts";
import type { LoginRequest } from "#proto/gen/node.ts";
import type { RegistryAuth } from "#proto/gen/types.ts";
import type { Client } from "./client.ts";
import type { Connection } from "./connection.ts";
import { REMEDIES, RegistryFailure, refusesLogin } from "./failure.ts";
import { directEndpoint } from "./registries-conf.ts";
import { withRetries } from "./retry.ts";
import { ANSWER_LIMIT_MS } from "./transport.ts";

/** A deployment waits this long at most for the check of a stored login. */
const CHECK_MS = 3_000;

const readLogins = (path: string): AuthFile => {
  try {
    return readAuthFile(path);
  } catch (error) {
    throw fieldError("invalid", path, (error as Error).message, "Remove the file, and log in again", error);
  }
};

const check = async (connection: Connection, credential: Credential, signal?: AbortSignal): Promise<void> =>
  (await connection("/v2/", { signal }, { scope: "", credential: async () => credential })).discard();

export const logIn = async (
  client: Client,
  { registry, username, password, checkOnly }: LoginRequest,
): Promise<void> => {
  const scope = loginScope(registry);
  if (!/^(\w[\w.-]*|\[[\da-f:]+\])(:\d+)?(\/[\w.-]+)*$/i.test(scope))
    throw fieldError("invalid", "registry", "it is not the address of a registry", "Write it as HOST[:PORT]");
  for (const [field, value] of Object.entries({ username, password }))
    if (value === "") throw fieldError("invalid", field, "it is empty", "Give a user name and a password");
  const credential = { username, password };
  let wasAsked = false;
  try {
    const connection = client.connect(directEndpoint(client.conf(), scope));
    wasAsked = true;
    await withRetries({ sleep: client.sleep, budgetMs: ANSWER_LIMIT_MS }, () => check(connection, credential));
  } catch (error) {
    if (!(error instanceof RegistryFailure)) throw error;
    if (wasAsked && error.code === "forbidden" && !error.details.isRejected) {
      const reason = `unauthorized: ${registry} does not accept it for the user ${username}`;
      throw fieldError("unauthenticated", "password", reason, "Check the user name and the password", error);
    }
    throw fieldError(
      error.code,
      "registry",
      error.message,
      error.code === "not_found" || error.details.isRejected ? REMEDIES.network : error.remedy,
      error,
    );
  }
  if (checkOnly) return;
  const file = readLogins(client.credentials);
  writeFileDurably(
    client.credentials,
    JSON.stringify({ ...file, auths: { ...otherLogins(file, scope), [scope]: authEntry(credential) } }),
  );
};

const otherLogins = ({ auths = {} }: AuthFile, scope: string): NonNullable<AuthFile["auths"]> =>
  Object.fromEntries(Object.entries(auths).filter(([key]) => loginScope(key) !== scope));

export const logOut = ({ credentials }: Client, registry: string): void => {
  const file = readLogins(credentials);
  const auths = otherLogins(file, loginScope(registry));
  if (Object.keys(auths).length === Object.keys(file.auths ?? {}).length)
    throw fieldError(
      "not_found",
      "registry",
      `not logged in to ${registry}`,
      "Check the address. For a login of Docker, run docker logout",
    );
  writeFileDurably(credentials, JSON.stringify({ ...file, auths }));
};

/** Whether the registry refuses a credential that it has accepted for `tsctl login`. False if it can't be asked. */
const isOutdated = async (client: Client, registry: string, credential: Credential): Promise<boolean> => {
  try {
    const own = credentialsIn(readLogins(client.credentials), registry).map(basicAuth);
    if (!own.includes(basicAuth(credential))) return false;
    await check(client.connect(directEndpoint(client.conf(), registry)), credential, AbortSignal.timeout(CHECK_MS));
    return false;
  } catch (error) {
    return refusesLogin(error);
  }
};

/** Returns the node's credential for a registry, for other nodes. */
export const exportLogin = async (
  client: Client,
  registry: string,
  onProblem: (problem: string) => void,
): Promise<RegistryAuth[]> => {
  for await (const credential of client.credentialsOf(registry)(onProblem))
    if (await isOutdated(client, registry, credential)) onProblem(`${registry} refuses the password of tsctl login`);
    else return [{ registry, data: encodeCredential(registry, credential) }];
  return [];
};
