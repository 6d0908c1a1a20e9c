// Installs the Debian package on a host with deploy/install.sh.

import { Readable } from "node:stream";
import { TswarmError } from "#base/errors.ts";
import { sftpServerOf } from "#base/restic-repository.ts";
import { shellWord } from "#base/text/shell-word.ts";
import { NodeRole } from "#proto/gen/types.ts";
import type { Cli, RemoteHost } from "#tsctl/cli.ts";
import { DEFAULT_HOST } from "#tsctl/context.ts";
import { checkSpace } from "#tsctl/host/checks.ts";
import { LOCK_INSTALLATION } from "#tsctl/host/locks.ts";
import { type PackageFile, sizeInMb } from "#tsctl/host/package-file.ts";

const readInstaller = (cli: Cli): Promise<Uint8Array> => cli.read(cli.projectFile("deploy/install.sh"));

/** Runs deploy/install.sh on the host. Its output is passed to `onLine`. */
export const runInstaller = async (
  cli: Cli,
  remote: RemoteHost,
  flags: string,
  onLine: (line: string) => void,
): Promise<void> => {
  await remote.run(`sh -s -- ${flags}`, { input: Readable.from([await readInstaller(cli)]), onLine });
};

/**
 * Copies the package to the host, and returns its path there. Each call uses another file, because the installation of an
 * interrupted command may still need the former one.
 */
const copyPackage = (remote: RemoteHost, data: Uint8Array): Promise<string> => {
  const file = "/var/cache/tswarm-$$.deb";
  // If the connection ends early, `cat` succeeds with a part of the data.
  const isComplete = `cat >${file} && [ "$(stat -c %s ${file})" = ${data.length} ]`;
  return remote.run(`if ${isComplete}; then echo ${file}; else rm -f ${file}; exit 1; fi`, {
    input: Readable.from([data]),
  });
};

export type Installation = {
  /** Of the host, as Debian calls it. */
  readonly architecture: string;
  /** Of the package. Undefined if it was never installed, or was removed. */
  readonly version: string | undefined;
  /** False if dpkg failed or was interrupted. */
  readonly isComplete: boolean;
};

export const installationOf = async (remote: RemoteHost): Promise<Installation> => {
  const architecture = await remote.run("dpkg --print-architecture").catch((cause) => {
    const message = "the host does not use Debian packages. tswarm needs Debian 12 or newer";
    throw new TswarmError("unsupported", message, { cause });
  });
  const query = `dpkg-query --show --showformat '\${db:Status-Status} \${Version}' tswarm`;
  const [status, version] = (await remote.run(`${query} 2>/dev/null || true`)).split(" ");
  // dpkg also knows the versions of removed packages.
  const isRemoved = status === "config-files" || status === "not-installed";
  return { architecture, version: isRemoved ? undefined : version, isComplete: status === "installed" };
};

/** What a host needs to unlock its manager after the restart of the agent. */
export type Unlock = { readonly key: string; readonly agentPid: number };

/** Asks the host's own agent. Returns undefined for workers, and if autolock is off. */
export const unlockOf = async (remote: RemoteHost): Promise<Unlock | undefined> => {
  const { role, agentPid } = await (await remote.local()).info({});
  if (role !== NodeRole.MANAGER) return undefined;
  const { unlockKey } = await (await remote.control()).getUnlockKey({ rotate: false });
  return unlockKey === "" ? undefined : { key: unlockKey, agentPid };
};

/**
 * The script that installs the package `copy` and removes that file. It reads the unlock key from the first line of its
 * input, so that the key is in no file and on no command line. The installer follows.
 *
 * A manager that stays locked for a few heartbeats loses its tasks. So the host unlocks it as soon as the new agent answers,
 * while apt may still run its triggers, and also if the connection to tsctl has ended.
 */
const installScript = (copy: string, unlock: Unlock | undefined, flags: readonly string[]): string => {
  const unlockEarly = (agentPid: number): string => `{
  while [ -e ${copy} ] && kill -0 ${agentPid}; do sleep 0.1; done
  until unlock; do [ -e ${copy} ] || { unlock; break; }; sleep 0.2; done
} >/dev/null 2>&1 &`;
  return `${LOCK_INSTALLATION}
read -r key
unlock() { echo "$key" | tsctl --host ${DEFAULT_HOST} cluster unlock; }
${unlock ? unlockEarly(unlock.agentPid) : ""}
sh -s -- ${[...flags, copy].map(shellWord).join(" ")} 9>&-
code=$?
rm -f ${copy}
wait
exit $code`;
};

/**
 * Installs a package, which restarts the agent.
 * @param beforeRestart is called when the package is on the host. Nothing is installed if it throws
 * @param flags of deploy/install.sh
 */
export const install = async (
  cli: Cli,
  remote: RemoteHost,
  file: PackageFile,
  onLine: (line: string) => void,
  beforeRestart: () => Promise<Unlock | undefined>,
  flags: readonly string[] = [],
): Promise<void> => {
  const installer = await readInstaller(cli);
  await checkSpace(remote, sizeInMb(file));
  onLine(`Copying the package (${sizeInMb(file)} MB)`);
  const copy = await copyPackage(remote, file.data);
  const unlock = await beforeRestart().catch(async (error: unknown) => {
    // The first error says more than a lost connection.
    await remote.run(`rm -f ${copy}`).catch(() => {});
    throw error;
  });
  const input = Readable.from([Buffer.from(`${unlock?.key ?? ""}\n`), installer]);
  await remote.run(installScript(copy, unlock, flags), { input, onLine });
};

/** Installs the programs that the repository at `url` needs, unless the host has them. */
export const installRestic = async (remote: RemoteHost, url: string, onLine: (line: string) => void): Promise<void> => {
  const packages = {
    restic: "restic",
    ...(sftpServerOf(url) && { ssh: "openssh-client" }),
    ...(url.startsWith("rclone:") && { rclone: "rclone" }),
  };
  await installPrograms(remote, packages, onLine);
};

/** @param packages by the name of their program */
export const installPrograms = async (
  remote: RemoteHost,
  packages: Readonly<Record<string, string>>,
  onLine: (line: string) => void,
): Promise<void> => {
  const apt = "DEBIAN_FRONTEND=noninteractive apt-get -y -q -o DPkg::Lock::Timeout=300";
  for (const [program, name] of Object.entries(packages)) {
    if ((await remote.run(`command -v ${program} || true`)) !== "") continue;
    onLine(`Installing ${name}`);
    const install = `${apt} install --no-install-recommends ${name} ca-certificates`;
    await remote
      .run(`${LOCK_INSTALLATION}\n{ ${install} || { ${apt} update; ${install}; }; } >/dev/null 9>&-`)
      .catch((cause: Error) => {
        const message = `failed to install ${name} on ${remote.name}: ${cause.message}. Install it, and repeat the command.`;
        throw new TswarmError("unsupported", message, { cause });
      });
  }
};
