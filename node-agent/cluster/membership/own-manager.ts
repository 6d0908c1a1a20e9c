// Keeps the manager process of this node running, and records its condition in the node's state. Each start uses the
// current state. So a manager without a log joins the managers that are known at that time.
import { existsSync, mkdirSync } from "node:fs";
import { join } from "node:path";
import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import type { Logger } from "#base/log.ts";
import { digestOfKey } from "#base/node/identity-files.ts";
import type { Supervised, Supervisor } from "#base/supervisor.ts";
import { untilAborted } from "#base/supervisor.ts";
import type { ManagerLock, ManagerProcess, startManagerProcess } from "#node-agent/cluster/manager/manager-process.ts";
import { managerHold } from "#node-agent/cluster/membership/host-identity.ts";
import type { AddressSource } from "#node-agent/cluster/membership/kernel-addresses.ts";
import type { NodePaths, NodeStore } from "#node-agent/cluster/membership/node-store.ts";
import { type Addresses, listenAddressOf, withUnlockKey } from "#node-agent/cluster/membership/state/node-state.ts";
import type { AgentConfig } from "#node-agent/config.ts";

const READY_TIMEOUT_MS = 30_000;
const SILENT = "it hangs, and is restarted unless it responds within a minute";

export type OwnManager = {
  /**
   * Starts the process of a new cluster's first manager, so that it loads its code while the agent creates the certificates.
   * It touches no file before `start`. Either that or `stop` must follow.
   */
  prepare(addresses: Addresses): void;
  /**
   * Starts the manager, and restarts it whenever it ends, until `stop`. Resolves when it accepts requests. Rejects if
   * the first process ends before that, although a restart may still succeed.
   */
  start(): Promise<void>;
  /** Returns the running process. */
  readonly process: () => ManagerProcess | undefined;
  /** Makes the manager load the node's new certificate or CA certificates. */
  reload(): Promise<void>;
  stop(): Promise<void>;
};

export type OwnManagerOptions = {
  readonly config: AgentConfig;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly supervisor: Pick<Supervisor, "keep">;
  readonly paths: NodePaths;
  readonly store: NodeStore;
  readonly startManagerProcess: typeof startManagerProcess;
  readonly linkAddresses: AddressSource["read"];
};

const argumentsOf = ({ config, paths, store }: OwnManagerOptions, addresses: Addresses): string[] => {
  const { advertise, managers } = addresses;
  const listen = listenAddressOf(addresses, store.state().isOnLoopback);
  // Managers that already have a log ignore this. The first manager of a cluster must not join others.
  const others = existsSync(paths.bootstrap) ? [] : managers.filter((address) => address !== advertise);
  return [
    `--data-dir=${paths.managerDir}`,
    `--identity-dir=${paths.identityDir}`,
    `--socket=${paths.managerSocket}`,
    `--agent-socket=${config.socket}`,
    `--listen=${listen}`,
    `--advertise=${advertise}`,
    `--join=${others.join(",")}`,
    `--log-level=${config.logLevel}`,
  ];
};

const lockOf = (store: NodeStore): ManagerLock => ({
  unlockKey: () => store.state().unlockKey,
  keep({ unlockKey, keyDigest }) {
    const { identity } = store.state();
    if (identity?.role !== "manager" || digestOfKey(identity.keyPem) !== keyDigest) return false;
    store.update(withUnlockKey(store.state(), unlockKey));
    return true;
  },
  removed: () => store.update({ manager: "removed" }),
  silent: (isSilent) => store.update({ managerProblem: isSilent ? SILENT : "" }),
});

export const createOwnManager = (options: OwnManagerOptions): OwnManager => {
  const { clock, logger, supervisor, paths, store } = options;
  let supervised: Supervised | undefined;
  let running: ManagerProcess | undefined;
  let prepared: ManagerProcess | undefined;
  /** Settled when the first process is ready or has ended. */
  let first: PromiseWithResolvers<void> | undefined;

  const spawn = (addresses: Addresses, ...flags: string[]): ManagerProcess =>
    options.startManagerProcess([...argumentsOf(options, addresses), ...flags], clock, logger, lockOf(store));

  const launch = (): ManagerProcess => {
    const hasLog = existsSync(join(paths.managerDir, "raft", "wal"));
    // Update the state first: as long as the manager is "stopped" there, the next step is to start it.
    if (store.state().manager !== "removed") store.update({ manager: hasLog ? "member" : "joining" });
    const hold = managerHold(store.state().addresses!, options.linkAddresses);
    if (hold !== "") throw new TswarmError("unavailable", hold);
    mkdirSync(paths.managerDir, { recursive: true, mode: 0o700 });
    const early = prepared;
    prepared = undefined;
    early?.proceed();
    return early ?? spawn(store.state().addresses!);
  };

  /** Runs one process until it ends or `signal` is aborted. */
  const run = async (signal: AbortSignal): Promise<void> => {
    const stopped = untilAborted(signal);
    const cancelWarning = clock.after(READY_TIMEOUT_MS, () => logger.warn("manager is not ready yet"));
    let process: ManagerProcess | undefined;
    try {
      process = launch();
      running = process;
      await Promise.race([process.ready, stopped]);
      cancelWarning();
      if (signal.aborted) return;
      // The manager has just joined the quorum, so earlier instructions of the cluster can't tell whether it is a
      // member.
      if (store.state().manager === "joining") store.update({ manager: "member", isQuorumChecked: true });
      store.update({ managerProblem: "" });
      first?.resolve();
      await Promise.race([process.ended, stopped]);
    } catch (error) {
      store.update({ managerProblem: TswarmError.from(error).message });
      first?.reject(error);
      throw error;
    } finally {
      cancelWarning();
      running = undefined;
      await process?.stop();
    }
  };

  return {
    process: () => running,
    prepare(addresses) {
      prepared = spawn(addresses, "--early");
    },
    start() {
      if (first) return first.promise;
      first = Promise.withResolvers<void>();
      const { promise } = first;
      // Some callers don't wait for the result, so avoid an unhandled rejection.
      promise.catch(() => {});
      supervised = supervisor.keep("manager", run);
      return promise;
    },
    reload: async () => running?.reload(),
    async stop() {
      await supervised?.stop();
      supervised = undefined;
      const early = prepared;
      prepared = undefined;
      await early?.stop();
      first?.reject(new TswarmError("cancelled", "the manager was stopped"));
      first = undefined;
      store.update({ manager: "stopped", managerProblem: "" });
    },
  };
};
