// The process that answers the DNS queries of containers while the agent is stopped or hangs. The keeper starts it, and ends it with
// SIGTERM. It reads the same sockets as the agent, and knows what the agent has saved.
//
//     stand-in RUN_DIR DATA_DIR OWNER        OWNER: the agent's name for its program of network policies

import { join } from "node:path";
import { jsonLogger, systemRandom, writeTo } from "#base/node/system.ts";
import { containerNs } from "#net/model/ifname.ts";
import { Grants, type NameAccess, nameAccess } from "#net/policy/grants.ts";
import { openFormerMaps } from "#net/policy/maps.ts";
import { loadView, unknownView, type View } from "#node-agent/cluster/session/view.ts";
import { newestViewPath, spareViewPath, viewPath } from "#node-agent/cluster/session/view-store.ts";
import { createDnsServers, dnsHandoverPath, hostForwarder } from "#node-agent/network/dns/dns-servers.ts";
import { borrow } from "#node-agent/network/dns/handover.ts";
import { createUsableBackends, isServing } from "#node-agent/network/reconciler/usable-backends.ts";
import { loadTasks, tasksDirOf } from "#node-agent/tasks/reconcile/task-files.ts";
import type { Task } from "#proto/gen/types.ts";
import { isVpnClient } from "#proto/model/vpn.ts";

/** After a failure, the keeper starts the next stand-in only when this one has ended. */
const RETRY_MS = 30_000;

const [runDir = "", dataDir = "", owner = ""] = process.argv.slice(2);
const logger = jsonLogger(writeTo(process.stderr), "info").with({ process: "dns-stand-in" });

const openNameAccess = (): NameAccess => {
  const maps = openFormerMaps(owner);
  return nameAccess(maps, new Grants(maps.grants), new AbortController().signal);
};

/** Without the tasks of this node that have ended or are unhealthy. */
const savedView = (recorded: readonly Task[]): View => {
  const view = loadView(newestViewPath(viewPath(dataDir), spareViewPath(runDir)));
  // It would deny that the names of the cluster exist, and know no policy.
  if (view === unknownView) throw new Error("the agent has saved no view");
  const statuses = new Map(recorded.map(({ id, status }) => [id, status]));
  const backends = createUsableBackends({
    isServing: (task, whileStarting) => isServing(task, statuses.get(task.id), whileStarting),
    silent: () => [],
  });
  return backends.filter({ ...view, isSaved: true });
};

const serve = (): void => {
  const { tasks } = loadTasks(tasksDirOf(dataDir));
  const view = savedView(tasks);
  const inherited = borrow(dnsHandoverPath(runDir));
  let access: NameAccess | undefined;
  const servers = createDnsServers({
    view,
    inherited,
    logger,
    netnsPath: (taskId) => join(runDir, "netns", containerNs(taskId)),
    forwarder: hostForwarder(),
    random: systemRandom,
    hasDnsFilters: true,
    policyKernel: () => (access ??= openNameAccess()),
  });
  for (const task of [...tasks, ...view.tasks.values().filter(isVpnClient)])
    if (inherited.has(task.id)) servers.adopt(view.tasks.get(task.id) ?? task);
  process.on("SIGTERM", async () => {
    await servers.drain();
    await servers.stopAll();
    // Sockets to resolvers leave the maps of network policies when they have closed.
    setImmediate(() => process.exit(0));
  });
  logger.info("answering DNS queries for the agent", { pid: process.pid });
};

try {
  serve();
} catch (error) {
  logger.error("failed to answer DNS queries for the agent", { error });
  setTimeout(() => process.exit(1), RETRY_MS);
}
