// The hosts of `tsctl cluster upgrade`: connects to them, and checks that each is the expected node.
import { type Issue, TswarmError } from "#base/errors.ts";
import type { InfoResponse } from "#proto/gen/node.ts";
import type { Node } from "#proto/gen/types.ts";
import { nodeName } from "#proto/model/object-names.ts";
import type { Cli, NodeLocal, RemoteHost } from "#tsctl/cli.ts";
import { asIssue, limited } from "#tsctl/cluster/upgrade-health.ts";
import { type SshChoices, sshHostOf } from "#tsctl/cluster/upgrade-plan.ts";
import { installationOf } from "#tsctl/host/install.ts";
import { awaitInstallation, lockUpgrade, type UpgradeLock } from "#tsctl/host/locks.ts";
import { sshHost } from "#tsctl/host/ssh-host.ts";

export type NodeHost = { readonly remote: RemoteHost; readonly architecture: string };

export type Hosts = {
  /** Runs `work` on the host of a node. Throws if another node answers there, or if it can't be upgraded. */
  on<T>(node: Node, work: (host: NodeHost) => Promise<T>): Promise<T>;
  /** Keeps other upgrades out until `close`, and checks the host. Throws `UpgradeRunning` if there is one. */
  lock(node: Node): Promise<void>;
  /** Throws if a lock was lost, so that another upgrade could be running. */
  requireLocks(): void;
  close(): Promise<void>;
};

export class UpgradeRunning extends TswarmError {
  constructor(name: string) {
    const remedy = "Wait until it has ended. If it has lost its connection, the lock ends within a minute";
    super("conflict", `another upgrade is running, and has locked ${name}. ${remedy}.`);
  }
}

const LOCKED = { reason: "its manager is locked", remedy: "Run `tsctl cluster unlock` there" };

const checkHost = async (cli: Cli, node: Node, remote: RemoteHost): Promise<NodeHost> => {
  await awaitInstallation(remote, () => cli.out.write(`Waiting for an installation that runs on ${nodeName(node)}\n`));
  const { architecture, version } = await installationOf(remote);
  if (version === undefined) {
    const remedy = "If it is the right host, upgrade it by hand as docs/guides/upgrade.md describes";
    throw new TswarmError("unsupported", `${remote.name} does not have the Debian package of tswarm. ${remedy}.`);
  }
  const { nodeId, state, description } = await (await remote.local()).info({}, limited());
  if (nodeId !== node.id) {
    const found = nodeId === "" ? "is in no cluster" : `is the node ${nodeId}`;
    throw new TswarmError(
      "conflict",
      `${remote.name} (${description?.hostname}) ${found}, but ${node.id} was expected.`,
    );
  }
  if (state === "locked") throw new TswarmError("conflict", `${LOCKED.reason}. ${LOCKED.remedy}.`);
  return { remote, architecture };
};

export const createHosts = (cli: Cli, choices: SshChoices): Hosts => {
  /** By the id of the node. The connections of other hosts are closed after each use, because there may be many. */
  const locked = new Map<string, { readonly remote: RemoteHost; readonly lock: UpgradeLock }>();
  const connect = (node: Node): Promise<RemoteHost> => {
    const host = sshHostOf(node, choices);
    if (host === undefined) throw new TswarmError("not_found", "its address is unknown.");
    return cli.remote(sshHost(host));
  };
  return {
    async on(node, work) {
      const remote = locked.get(node.id)?.remote ?? (await connect(node));
      try {
        return await work(await checkHost(cli, node, remote));
      } finally {
        if (!locked.has(node.id)) await remote.close();
      }
    },
    async lock(node) {
      const remote = await connect(node);
      try {
        const lock = await lockUpgrade(cli, remote, node.id);
        if (lock === undefined) throw new UpgradeRunning(nodeName(node));
        locked.set(node.id, { remote, lock });
      } finally {
        if (!locked.has(node.id)) await remote.close();
      }
      await checkHost(cli, node, remote);
    },
    requireLocks() {
      for (const { remote, lock } of locked.values())
        if (!lock.isHeld()) throw new TswarmError("unavailable", `the SSH connection to ${remote.name} was lost.`);
    },
    async close() {
      await Promise.all([...locked.values()].flatMap(({ remote, lock }) => [lock.release(), remote.close()]));
    },
  };
};

const agentIssue = ({ state, error, version }: InfoResponse, wanted: string): Omit<Issue, "field"> | undefined => {
  if (version !== wanted)
    return {
      reason: `the package is installed, but its agent runs version ${version}`,
      remedy: "Check with `systemctl cat tswarm-agent` that the unit is that of the package, and restart it",
    };
  if (state === "locked") return LOCKED;
  if (state === "active") return undefined;
  return {
    reason: error || "its agent is not connected to the leader",
    remedy: "See `journalctl -u tswarm-agent` there",
  };
};

/**
 * Returns a function that asks the agent on a host whether it runs `version` and has a session. An agent that restarts
 * between two calls ends the connection, which is an issue too.
 */
export const agentCheck = (node: Node, remote: RemoteHost, version: string): (() => Promise<Issue[]>) => {
  const field = nodeName(node);
  let local: NodeLocal | undefined;
  return async () => {
    try {
      local ??= await remote.local();
      const issue = agentIssue(await local.info({}, limited()), version);
      return issue ? [{ field, ...issue }] : [];
    } catch (error) {
      local = undefined;
      return [asIssue(field, error, "See `journalctl -u tswarm-agent` there")];
    }
  };
};
