// Credentials for registries, in the format that Docker's config.json and containers-auth.json(5) share.
import { attempt } from "#base/attempt.ts";

/** `identityToken` is an OAuth refresh token, which replaces the password. */
export type Credential = {
  readonly username: string;
  readonly password: string;
  readonly identityToken?: string | undefined;
};

type Entry = { readonly [Field in "auth" | "username" | "password" | "identitytoken"]?: string };

export type AuthFile = {
  readonly auths?: Readonly<Record<string, Entry | null>>;
  readonly credHelpers?: Readonly<Record<string, string>>;
  readonly credsStore?: string;
  /** Our own addition, in the credentials of a request: those that the node has stored must not be tried. */
  readonly isExclusive?: boolean;
};

const DOCKER_HUB = ["index.docker.io", "registry-1.docker.io"];

/** The registry at an address to which a client has logged in, such as "https://index.docker.io/v1/". Empty means Docker Hub. */
export const registryAt = (address: string): string => {
  const host = address.replace(/^https?:\/\//, "").split("/", 1)[0]!;
  return host === "" || DOCKER_HUB.includes(host) ? "docker.io" : host;
};

/** For what a login at `address` counts: HOST or HOST/NAMESPACE. The path of a URL is no namespace. */
export const loginScope = (address: string): string => {
  const namespace = /^https?:\/\//.test(address) ? [] : address.split("/").slice(1).filter(Boolean);
  return [registryAt(address), ...namespace].join("/");
};

/** Returns "a/b/c", "a/b" and "a". */
export const enclosingScopes = (name: string): string[] =>
  name.split("/").map((_, i, parts) => parts.slice(0, parts.length - i).join("/"));

export const basicAuth = ({ username, password }: Credential): string =>
  Buffer.from(`${username}:${password}`).toString("base64");

export const authEntry = (credential: Credential): Entry => ({
  auth: basicAuth(credential),
  ...(credential.identityToken !== undefined && { identitytoken: credential.identityToken }),
});

/** Returns a file with the credential for one registry. */
export const encodeCredential = (registry: string, credential: Credential): Buffer =>
  Buffer.from(JSON.stringify({ auths: { [registry]: authEntry(credential) } }));

/** The error does not quote the text, unlike that of `JSON.parse`. */
export const parseSecretJson = <T extends object>(text: string): Partial<T> => {
  try {
    return JSON.parse(text.trim() || "{}") ?? {};
  } catch {
    throw new Error("it is not JSON");
  }
};

const credentialOf = ({ auth, username = "", password = "", identitytoken }: Entry): Credential[] => {
  const [name = "", ...rest] = auth ? Buffer.from(auth, "base64").toString().split(":") : [username, password];
  const credential = { username: name, password: rest.join(":"), identityToken: identitytoken || undefined };
  // Docker leaves an empty entry if a helper has the password.
  return Object.values(credential).some(Boolean) ? [credential] : [];
};

/** The credentials that a file has for HOST[/PATH], the most specific one first. */
export const credentialsIn = ({ auths }: AuthFile, name: string): Credential[] =>
  enclosingScopes(loginScope(name)).flatMap((scope) =>
    Object.entries(auths ?? {}).flatMap(([key, entry]) => (loginScope(key) === scope ? credentialOf(entry ?? {}) : [])),
  );

/** The name of the credential helper that a file selects for a registry. Empty: none. */
export const helperIn = ({ credHelpers, credsStore }: AuthFile, registry: string): string =>
  Object.entries(credHelpers ?? {}).find(([key]) => registryAt(key) === registry)?.[1] ?? credsStore ?? "";

/** The given credentials, if there are any and they can be read, with the mark `isExclusive`. */
export const withoutStoredCredentials = (auth: Uint8Array | undefined): Buffer => {
  const given = attempt(() => parseSecretJson<AuthFile>(new TextDecoder().decode(auth)));
  return Buffer.from(JSON.stringify({ auths: given?.auths, isExclusive: true }));
};
