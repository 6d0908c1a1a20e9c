// Locks on hosts, which keep installations and upgrades from running at the same time. They are held by processes (flock), so
// nothing has to be cleaned up after a crash.
import type { Cli, RemoteHost } from "#tsctl/cli.ts";

const INSTALL_LOCK = "/run/tsctl-install.lock";
/** A host releases the lock if tsctl is silent for this long. It may take hours to notice a lost connection. */
const LEASE_SECONDS = 60;
const RENEW_MS = 10_000;

/** Runs the rest of a script when no other installation runs. Programs that may outlive it must close descriptor 9. */
export const LOCK_INSTALLATION = `exec 9>${INSTALL_LOCK} && flock 9 || exit`;

/** Waits for an installation that an interrupted command has left running. */
export const awaitInstallation = async (remote: RemoteHost, onWait: () => void): Promise<void> => {
  const script = `flock -n ${INSTALL_LOCK} true || { echo waiting; flock ${INSTALL_LOCK} true; }`;
  await remote.run(script, { onLine: (line) => line === "waiting" && onWait() });
};

export type UpgradeLock = { isHeld(): boolean; release(): Promise<void> };

/**
 * Takes the lock of `cluster upgrade` on a host. Returns undefined if another command has it.
 * @param nodeId is part of the lock's name. Otherwise two nodes that lead to one host by mistake would look like two upgrades
 */
export const lockUpgrade = async (cli: Cli, remote: RemoteHost, nodeId: string): Promise<UpgradeLock | undefined> => {
  const released = new AbortController();
  async function* renewals(): AsyncGenerator<Uint8Array> {
    while (!released.signal.aborted) {
      yield Buffer.from("\n");
      await cli.sleep(RENEW_MS, released.signal);
    }
  }
  const file = `/run/tsctl-upgrade-${nodeId.replace(/\W/g, "")}.lock`;
  const hold = `echo locked; exec bash -c 'while read -t ${LEASE_SECONDS}; do :; done'`;
  // The lock of a command that was just killed may still exist for a moment.
  const script = `exec 9>${file}; if flock -w 2 9; then ${hold}; else echo busy; fi`;
  const locked = Promise.withResolvers<boolean>();
  const onLine = (line: string): void => {
    if (line === "locked" || line === "busy") locked.resolve(line === "locked");
  };
  let isHeld = true;
  const ended = remote
    .run(script, { input: renewals(), onLine })
    .catch(locked.reject)
    .finally(() => {
      isHeld = false;
    });
  const release = async (): Promise<void> => {
    released.abort();
    await ended;
  };
  if (await locked.promise) return { isHeld: () => isHeld, release };
  await release();
  return undefined;
};
