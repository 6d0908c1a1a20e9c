// Credentials that Docker's clients send with each request that needs a registry.
import { fieldError } from "#base/errors.ts";
import { encodeCredential, registryAt } from "#base/registry-credentials.ts";
import type { BuildStart } from "#proto/gen/node.ts";
import { registryOf } from "#proto/model/image.ts";

const REMEDY = "Encode it as base64 of a JSON object with username and password";

/** Returns the credentials for one registry as containers-auth.json(5). */
export const authFile = (registry: string, username: string, password: string, identityToken?: string): Buffer =>
  encodeCredential(registry, { username, password, identityToken });

/** Reads a header with JSON in base64. The error does not quote it, because errors are logged. */
const decode = (name: string, header: string): unknown => {
  try {
    return header === "" ? {} : JSON.parse(Buffer.from(header, "base64url").toString());
  } catch {
    throw fieldError("invalid", name, "it is not JSON in base64", REMEDY);
  }
};

type Credentials = { readonly username?: string; readonly password?: string; readonly identitytoken?: string };

/** Empty if there are no credentials. */
const authFileOf = (registry: string, given: unknown): Buffer => {
  // docker-py writes "Username" for what it has from a credential helper.
  const fields = Object.entries(given ?? {}).map(([name, value]) => [name.toLowerCase(), value]);
  const { username = "", password = "", identitytoken }: Credentials = Object.fromEntries(fields);
  if (username === "" && identitytoken === undefined) return Buffer.alloc(0);
  return authFile(registry, username, password, identitytoken);
};

/**
 * Returns the header X-Registry-Auth as containers-auth.json(5). Empty if it has no credentials. Throws `invalid` if it can't be read.
 * @param image the name of the image whose registry gets them
 */
export const registryAuth = (header: string | readonly string[] | undefined, image: string): Buffer =>
  authFileOf(registryOf(image), decode("X-Registry-Auth", String(header ?? "")));

/**
 * Returns the credentials for each registry of a build. Throws `invalid` if they can't be read.
 * @param header X-Registry-Config. Clients put all their credentials there, by the addresses that they have logged in to
 */
export const registryAuths = (header = ""): BuildStart["registryAuth"] =>
  Object.entries(decode("X-Registry-Config", header) ?? {}).flatMap(([server, given]) => {
    const registry = registryAt(server);
    const data = authFileOf(registry, given);
    return data.length === 0 ? [] : [{ registry, data }];
  });
