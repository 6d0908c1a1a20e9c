// Credentials that Docker's clients send with each request that needs a registry.
import { fieldError } from "#base/errors.ts";
import { registryOf } from "#specs/image-name.ts";

const REMEDY = "Encode it as base64 of a JSON object with username and password";

/** Returns the credentials for one registry as containers-auth.json(5). */
export const authFile = (registry: string, username: string, password: string, identitytoken?: string): Buffer => {
  const auth = Buffer.from(`${username}:${password}`).toString("base64");
  return Buffer.from(JSON.stringify({ auths: { [registry]: { auth, identitytoken } } }));
};

/**
 * Returns the header X-Registry-Auth as containers-auth.json(5). Empty if it has no credentials. Throws `invalid` if it can't be read.
 * @param image the name of the image whose registry gets them
 */
export const registryAuth = (header: string | readonly string[] | undefined, image: string): Buffer => {
  if (header === undefined || header === "") return Buffer.alloc(0);
  let given: { username?: string; password?: string; identitytoken?: string; auth?: string };
  try {
    given = JSON.parse(Buffer.from(String(header), "base64url").toString()) ?? {};
  } catch (cause) {
    throw fieldError("invalid", "X-Registry-Auth", "it is not JSON in base64", REMEDY, cause);
  }
  const { username = "", password = "", identitytoken } = given;
  if (username === "" && identitytoken === undefined) return Buffer.alloc(0);
  return authFile(registryOf(image), username, password, identitytoken);
};
