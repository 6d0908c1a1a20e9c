// The address of a restic repository, and the secret that opens it.

import type { Problem } from "#base/errors.ts";
import { readVariables } from "#base/text/variables.ts";

export type Repository = { readonly url: string; readonly variables: Readonly<Record<string, string>> };

export const passwordOf = ({ variables }: Repository): string => variables.RESTIC_PASSWORD!;

export const MAX_URL_LENGTH = 1_000;

/** Others could make restic run a program, or use another repository. */
const VARIABLE =
  /^(RESTIC_(PASSWORD|KEY_HINT|COMPRESSION|PACK_SIZE|REST_USERNAME|REST_PASSWORD)|(AWS|B2|AZURE|GOOGLE|OS|ST)_\w+|(HTTPS?|NO)_PROXY|SSL_CERT_FILE|TSWARM_SSH_(HOST_)?KEY)$/;

/** In "s3://bucket/path", restic would take the bucket for the name of a server, and connect to it. */
const BACKEND = /^(s3|b2|azure|gs|swift|rest|rclone):(?!\/\/)\S+$/;
const USER_AND_HOST = String.raw`(?:(?<user>\w[\w.-]*)@)?(?<host>\w[\w.-]*|\[[\da-f:]+\])`;
const SFTP_FORMS = [
  new RegExp(String.raw`^sftp://${USER_AND_HOST}(?::(?<port>\d{1,5}))?/.`, "i"),
  new RegExp(`^sftp:${USER_AND_HOST}:.`, "i"),
];

export type SftpServer = { readonly host: string; readonly user?: string; readonly port?: string };

export const sftpServerOf = (url: string): SftpServer | undefined =>
  SFTP_FORMS.map((form) => form.exec(url)?.groups as SftpServer | undefined).find(Boolean);

export const isFolder = (url: string): boolean => url.startsWith("/");

/** A problem never quotes the text, which may have a password. */
export const urlProblem = (url: string): Problem | undefined => {
  if (url.length > MAX_URL_LENGTH)
    return { reason: `it has ${url.length} characters`, remedy: `Use at most ${MAX_URL_LENGTH}` };
  if (/:\/\/[^/]*:[^/]*@/.test(url))
    return {
      reason: "it has a password, which all viewers of the cluster would see",
      remedy: "Put it into the secret",
    };
  if (!/\p{Cc}/u.test(url) && (isFolder(url) || BACKEND.test(url) || sftpServerOf(url))) return undefined;
  return {
    reason: "it is not the address of a restic repository",
    remedy: "Write it like /mnt/backups, sftp:user@host:/srv/backups or s3:https://s3.example.com/bucket",
  };
};

/** Workers get all other variables. The reason completes "the secret …". */
export const reusedPassword = (repository: Repository): Problem | undefined => {
  const password = passwordOf(repository);
  // The address of a proxy may have credentials.
  const inAddress = [password, encodeURIComponent(password)].map((text) => `:${text}@`);
  const [name] =
    Object.entries(repository.variables).find(
      ([other, value]) =>
        other !== "RESTIC_PASSWORD" && (value === password || inAddress.some((text) => value.includes(text))),
    ) ?? [];
  if (name === undefined) return undefined;
  return {
    reason: `has the repository's password in ${name} too, which workers get`,
    remedy: "Add another password with `restic key add`, and put it into RESTIC_PASSWORD",
  };
};

/** The inverse of `readResticSecret`. */
export const secretText = ({ variables }: Repository): string =>
  Object.entries(variables)
    .map(([name, value]) => `${name}="${value}"\n`)
    .join("");

/** The reason of a problem completes "the secret …". */
export const readResticSecret = (data: Buffer): Map<string, string> | Problem => {
  const read = readVariables(data);
  if ("reason" in read) return read;
  if (!read.get("RESTIC_PASSWORD")) return { reason: "has no password", remedy: "Add a line RESTIC_PASSWORD=…" };
  const unknown = [...read.keys()].findIndex((name) => !VARIABLE.test(name));
  if (unknown >= 0)
    return {
      reason: `has an unsupported name in its variable number ${unknown + 1}`,
      remedy:
        "Use RESTIC_PASSWORD, TSWARM_SSH_KEY, TSWARM_SSH_HOST_KEY, and the variables of the storage, such as AWS_…",
    };
  const key = read.get("TSWARM_SSH_KEY");
  if (key !== undefined && !Buffer.from(key, "base64").includes("PRIVATE KEY"))
    return { reason: "has no private key in TSWARM_SSH_KEY", remedy: "Use the output of base64 -w0 KEY_FILE" };
  if (!/^((ssh|ecdsa)-\S+ \S+|$)/.test(read.get("TSWARM_SSH_HOST_KEY") ?? ""))
    return { reason: "has no public key in TSWARM_SSH_HOST_KEY", remedy: 'Write it like "ssh-ed25519 AAAA…"' };
  return read;
};
