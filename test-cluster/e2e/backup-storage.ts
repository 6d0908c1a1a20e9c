// Repositories for tests of backups: a folder, and OpenSSH and rclone's server for S3 on a host of the cluster.
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { eventually, ROOT } from "#test-cluster/e2e/fixture.ts";
import { unpackPackages } from "#test-cluster/harness/images/debian-root.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { startInNode } from "#test-cluster/harness/namespaces/namespace-hosts.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";

export const PASSWORD = "correct horse";

export type Storage = {
  readonly url: string;
  /** Has the variables that open the repository. */
  readonly secretFile: string;
  /** Runs restic on the server's files, without tswarm. */
  restic(...args: string[]): string;
};

/** Returns the folder with its programs. @param wanted such as "restic=0.18" */
export const installFromCondaForge = (wanted: string): string => {
  const prefix = join(ROOT, "build", wanted.replace("=", "-"));
  const channel = ["--override-channels", "--channel", "conda-forge"];
  if (!existsSync(join(prefix, "bin", wanted.split("=", 1)[0]!)))
    run("micromamba", ["create", "--yes", "--quiet", "--prefix", prefix, ...channel, wanted], { timeout: 300_000 });
  return join(prefix, "bin");
};

/** Debian 12 has a version without `serve s3`. */
const installRclone = (): string => join(installFromCondaForge("rclone"), "rclone");

const storageIn = (dir: string, url: string, variables: readonly string[]): Storage => {
  const secretFile = join(dir, "restic.env");
  writeFileSync(secretFile, [`RESTIC_PASSWORD=${PASSWORD}`, ...variables, ""].join("\n"));
  const env = { ...process.env, RESTIC_PASSWORD: PASSWORD, RESTIC_REPOSITORY: join(dir, "files/backups") };
  return { url, secretFile, restic: (...args) => run("restic", ["--no-cache", "--no-lock", ...args], { env }) };
};

const newFolder = (cluster: TestCluster, kind: string): string => {
  const dir = join(cluster.layout.dir, kind);
  mkdirSync(join(dir, "files"), { recursive: true });
  return dir;
};

export const folderStorage = (cluster: TestCluster): Storage => {
  const dir = newFolder(cluster, "folder");
  return storageIn(dir, join(dir, "files/backups"), []);
};

const serve = async (cluster: TestCluster, host: string, port: number, command: (address: string) => string[]) => {
  const address = `${cluster.node(host).ipv4}:${port}`;
  startInNode(cluster.node(host), command(address), "storage.log");
  await eventually("the server listens", 10_000, () => cluster.onHost(host, "ss", "-Hltn").includes(address));
  return address;
};

/** OpenSSH's server is only unpacked. It gets its user and its folder in a mount namespace of its own. */
const SSHD = `cd "$1"; { cat /etc/passwd; echo sshd:x:65533:65534::/run/sshd:/bin/false; } >passwd
mount --bind passwd /etc/passwd; mount -t tmpfs none /run; mkdir /run/sshd
LD_LIBRARY_PATH=$(echo "$2"/usr/lib/*-linux-gnu) exec "$2/usr/sbin/sshd" -De -f /dev/null -h "$1/server" -o ListenAddress="$3" \\
  -o AuthorizedKeysFile="$1/client.pub" -o StrictModes=no -o "Subsystem=sftp internal-sftp"`;

export const sftpStorage = async (cluster: TestCluster, host: string): Promise<Storage> => {
  const dir = newFolder(cluster, "sftp");
  const [client, server] = [join(dir, "client"), join(dir, "server")];
  for (const key of [client, server]) run("ssh-keygen", ["-q", "-t", "ed25519", "-N", "", "-f", key]);
  const root = await unpackPackages(["openssh-server", "libwrap0"], join(dir, "debian"));
  const address = await serve(cluster, host, 2022, (at) => [
    "unshare",
    "--mount",
    "sh",
    "-ec",
    SSHD,
    "sh",
    dir,
    root,
    at,
  ]);
  return storageIn(dir, `sftp://root@${address}/${dir}/files/backups`, [
    `TSWARM_SSH_KEY=${readFileSync(client, "base64")}`,
    `TSWARM_SSH_HOST_KEY=${readFileSync(`${server}.pub`, "utf8").trim()}`,
  ]);
};

export const s3Storage = async (cluster: TestCluster, host: string): Promise<Storage> => {
  const dir = newFolder(cluster, "s3");
  const command = [installRclone(), "serve", "s3", join(dir, "files"), "--config=", "--auth-key=tester,sesame-sesame"];
  // Tests change the server's files. With a cache, it would still list those that are gone.
  const address = await serve(cluster, host, 9000, (at) => [...command, "--dir-cache-time=0s", `--addr=${at}`]);
  return storageIn(dir, `s3:http://${address}/backups`, [
    "AWS_ACCESS_KEY_ID=tester",
    "AWS_SECRET_ACCESS_KEY=sesame-sesame",
  ]);
};
