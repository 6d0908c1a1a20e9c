// The flags with which restic reaches an SFTP server.

import { type Repository, sftpServerOf } from "#base/restic-repository.ts";

/** Empty for other storage. @param fileWith returns the path of a private file with this content */
export const sftpOptions = (
  { url, variables }: Repository,
  fileWith: (data: Uint8Array | string) => string,
): string[] => {
  const server = sftpServerOf(url);
  if (server === undefined) return [];
  const { TSWARM_SSH_KEY: key, TSWARM_SSH_HOST_KEY: hostKey } = variables;
  const settings = Object.entries({
    BatchMode: "yes",
    ConnectTimeout: 20,
    ServerAliveInterval: 30,
    User: server.user,
    Port: server.port,
    ...(key && { IdentityFile: fileWith(Buffer.from(key, "base64")), IdentitiesOnly: "yes" }),
    ...(hostKey && { UserKnownHostsFile: fileWith(`* ${hostKey}\n`), UpdateHostKeys: "no" }),
  }).flatMap(([name, value]) => (value ? `-o${name}=${value}` : []));
  return ["--option", `sftp.command=ssh ${settings.join(" ")} ${server.host.replace(/[[\]]/g, "")} -s sftp`];
};
