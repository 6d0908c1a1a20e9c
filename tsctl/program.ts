// Defines all commands of tsctl and their groups in the help.

import type { Command } from "commander";
import { alertAdd, alertRm, alertSilence, alertTest } from "#tsctl/alert/change.ts";
import { alertLs } from "#tsctl/alert/ls.ts";
import { backupCancel } from "#tsctl/backup/cancel.ts";
import { backupLs } from "#tsctl/backup/ls.ts";
import { backupNow } from "#tsctl/backup/now.ts";
import { backupStatus } from "#tsctl/backup/status.ts";
import { backupVerify } from "#tsctl/backup/verify.ts";
import { build } from "#tsctl/build/build.ts";
import type { Cli, Verb } from "#tsctl/cli.ts";
import { clusterBackup } from "#tsctl/cluster/backup.ts";
import { clusterCa } from "#tsctl/cluster/ca.ts";
import { clusterInit } from "#tsctl/cluster/init.ts";
import { clusterJoin } from "#tsctl/cluster/join.ts";
import { clusterJoinToken } from "#tsctl/cluster/join-token.ts";
import { clusterLeave } from "#tsctl/cluster/leave.ts";
import { clusterRebalance } from "#tsctl/cluster/rebalance.ts";
import { clusterRecover } from "#tsctl/cluster/recover.ts";
import { clusterRestore } from "#tsctl/cluster/restore.ts";
import { clusterStatus } from "#tsctl/cluster/status.ts";
import { clusterUnlock } from "#tsctl/cluster/unlock.ts";
import { clusterUnlockKey } from "#tsctl/cluster/unlock-key.ts";
import { clusterUpdate } from "#tsctl/cluster/update.ts";
import { clusterUpgrade } from "#tsctl/cluster/upgrade.ts";
import { completion } from "#tsctl/completion.ts";
import { containerAttach } from "#tsctl/container/attach.ts";
import { containerCommit } from "#tsctl/container/commit.ts";
import { containerCp } from "#tsctl/container/cp.ts";
import { CREATE_TEXT, containerCreate } from "#tsctl/container/create.ts";
import { containerDiff } from "#tsctl/container/diff.ts";
import { containerExport } from "#tsctl/container/export.ts";
import { containerInspect, inspect } from "#tsctl/container/inspect.ts";
import { containerKill } from "#tsctl/container/kill.ts";
import { containerPause, containerUnpause } from "#tsctl/container/pause.ts";
import { containerPort } from "#tsctl/container/port.ts";
import { containerPrune } from "#tsctl/container/prune.ts";
import { containerPs } from "#tsctl/container/ps.ts";
import { containerRestart } from "#tsctl/container/restart.ts";
import { containerRm } from "#tsctl/container/rm.ts";
import { containerRun, RUN_TEXT } from "#tsctl/container/run.ts";
import { containerStart } from "#tsctl/container/start.ts";
import { containerStats } from "#tsctl/container/stats.ts";
import { containerStop } from "#tsctl/container/stop.ts";
import { containerTop } from "#tsctl/container/top.ts";
import { containerRename, containerUpdate } from "#tsctl/container/update.ts";
import { containerWait } from "#tsctl/container/wait.ts";
import { contextCreate } from "#tsctl/context/create.ts";
import { contextExport, contextImport } from "#tsctl/context/export-import.ts";
import { contextInspect } from "#tsctl/context/inspect.ts";
import { contextLs } from "#tsctl/context/ls.ts";
import { contextRm } from "#tsctl/context/rm.ts";
import { contextShow } from "#tsctl/context/show.ts";
import { contextUpdate } from "#tsctl/context/update.ts";
import { contextUse } from "#tsctl/context/use.ts";
import { dashboard } from "#tsctl/dashboard.ts";
import { debug } from "#tsctl/debug.ts";
import { DESCRIBE_VERBS } from "#tsctl/describe/verbs.ts";
import { dialStdio } from "#tsctl/dial-stdio.ts";
import { events } from "#tsctl/events.ts";
import { exec } from "#tsctl/exec.ts";
import { fileVerbs } from "#tsctl/file/verbs.ts";
import { acceptEqualsSigns } from "#tsctl/flags/equals-sign.ts";
import { hostAdd } from "#tsctl/host/add.ts";
import { hostInit } from "#tsctl/host/init.ts";
import { hostRemove } from "#tsctl/host/remove.ts";
import { hostRestore } from "#tsctl/host/restore.ts";
import { imageHistory } from "#tsctl/image/history.ts";
import { imageImport } from "#tsctl/image/import.ts";
import { imageInspect } from "#tsctl/image/inspect.ts";
import { imageLoad } from "#tsctl/image/load.ts";
import { imageLs } from "#tsctl/image/ls.ts";
import { imagePrune } from "#tsctl/image/prune.ts";
import { imagePull } from "#tsctl/image/pull.ts";
import { imagePush } from "#tsctl/image/push.ts";
import { imageRm } from "#tsctl/image/rm.ts";
import { imageSave } from "#tsctl/image/save.ts";
import { imageTag } from "#tsctl/image/tag.ts";
import { info } from "#tsctl/info.ts";
import { login, logout } from "#tsctl/login.ts";
import { netCapture } from "#tsctl/net/capture.ts";
import { netDoctor } from "#tsctl/net/doctor.ts";
import { netFault } from "#tsctl/net/fault.ts";
import { netFlows } from "#tsctl/net/flows.ts";
import { netMatrix } from "#tsctl/net/matrix.ts";
import { netTest } from "#tsctl/net/test.ts";
import { netTunnels } from "#tsctl/net/tunnels.ts";
import { netWhy } from "#tsctl/net/why.ts";
import { networkConnect } from "#tsctl/network/connect.ts";
import { networkCreate } from "#tsctl/network/create.ts";
import { networkDisconnect } from "#tsctl/network/disconnect.ts";
import { networkInspect } from "#tsctl/network/inspect.ts";
import { networkLs } from "#tsctl/network/ls.ts";
import { networkPrune } from "#tsctl/network/prune.ts";
import { networkRekey } from "#tsctl/network/rekey.ts";
import { networkRm } from "#tsctl/network/rm.ts";
import { networkUpdate } from "#tsctl/network/update.ts";
import { nodeInspect } from "#tsctl/node/inspect.ts";
import { nodeLs } from "#tsctl/node/ls.ts";
import { nodePs } from "#tsctl/node/ps.ts";
import { nodeRm } from "#tsctl/node/rm.ts";
import { nodeDemote, nodePromote } from "#tsctl/node/role.ts";
import { nodeStats } from "#tsctl/node/stats.ts";
import { nodeUpdate } from "#tsctl/node/update.ts";
import { policyCheck } from "#tsctl/policy/check.ts";
import { policyLs } from "#tsctl/policy/ls.ts";
import { policySuggest } from "#tsctl/policy/suggest.ts";
import { portForward } from "#tsctl/port-forward.ts";
import { rootCommand } from "#tsctl/root-command.ts";
import { routeCa } from "#tsctl/route/ca.ts";
import { routeLogs } from "#tsctl/route/logs.ts";
import { routeLs } from "#tsctl/route/ls.ts";
import { routeRenew } from "#tsctl/route/renew.ts";
import { routeStats } from "#tsctl/route/stats.ts";
import { serviceCreate } from "#tsctl/service/create.ts";
import { serviceInspect } from "#tsctl/service/inspect.ts";
import { serviceLogs } from "#tsctl/service/logs.ts";
import { serviceLs } from "#tsctl/service/ls.ts";
import { servicePromote } from "#tsctl/service/promote.ts";
import { servicePs } from "#tsctl/service/ps.ts";
import { serviceRm } from "#tsctl/service/rm.ts";
import { serviceRollback } from "#tsctl/service/rollback.ts";
import { serviceRun } from "#tsctl/service/run.ts";
import { serviceScale } from "#tsctl/service/scale.ts";
import { serviceUpdate } from "#tsctl/service/update.ts";
import { serviceWait } from "#tsctl/service/wait.ts";
import { stackConfig } from "#tsctl/stack/config.ts";
import { stackDeploy } from "#tsctl/stack/deploy.ts";
import { stackHistory } from "#tsctl/stack/history.ts";
import { stackLogs } from "#tsctl/stack/logs.ts";
import { stackLs } from "#tsctl/stack/ls.ts";
import { stackPlan } from "#tsctl/stack/plan.ts";
import { stackPs } from "#tsctl/stack/ps.ts";
import { stackRm } from "#tsctl/stack/rm.ts";
import { stackRollback } from "#tsctl/stack/rollback.ts";
import { stackServices } from "#tsctl/stack/services.ts";
import { status } from "#tsctl/status.ts";
import { builderPrune } from "#tsctl/system/builder-prune.ts";
import { systemDf } from "#tsctl/system/df.ts";
import { systemPrune } from "#tsctl/system/prune.ts";
import { userCreate, userRm, userRotate, userUpdate } from "#tsctl/user/change.ts";
import { userInspect, userLs, whoami } from "#tsctl/user/show.ts";
import { version } from "#tsctl/version.ts";
import { volumeAcceptLoss } from "#tsctl/volume/accept-loss.ts";
import { volumeBackup } from "#tsctl/volume/backup.ts";
import { volumeClone } from "#tsctl/volume/clone.ts";
import { volumeCreate } from "#tsctl/volume/create.ts";
import { volumeInspect } from "#tsctl/volume/inspect.ts";
import { volumeLs } from "#tsctl/volume/ls.ts";
import { volumeMove } from "#tsctl/volume/move.ts";
import { volumePrune } from "#tsctl/volume/prune.ts";
import { volumeRestore } from "#tsctl/volume/restore.ts";
import { volumeRm } from "#tsctl/volume/rm.ts";
import { vpnAdd } from "#tsctl/vpn/add.ts";
import { vpnLs } from "#tsctl/vpn/ls.ts";
import { vpnRm } from "#tsctl/vpn/rm.ts";

type Noun = { readonly name: string; readonly text: string; readonly group: string; readonly verbs: readonly Verb[] };

/** Docker's name for `ps` is `container ls`. */
const containerLs: Verb = (noun, cli) => {
  containerPs(noun, cli);
  noun.commands.find((command) => command.name() === "ps")!.aliases(["ls", "list"]);
};

/** Commands for containers that exist with and without the word `container`, as in Docker. */
const CONTAINER_VERBS: readonly Verb[] = [
  containerStart,
  containerStats,
  containerAttach,
  exec,
  serviceLogs,
  containerCp,
  containerDiff,
  containerExport,
  containerCommit,
  containerTop,
  containerPort,
  containerWait,
  containerStop,
  containerRestart,
  containerKill,
  containerPause,
  containerUnpause,
  containerUpdate,
  containerRename,
  containerRm,
];

export const NOUNS: readonly Noun[] = [
  {
    name: "service",
    text: "Manage services",
    group: "Workloads:",
    verbs: [
      serviceCreate,
      serviceLs,
      servicePs,
      serviceInspect,
      serviceLogs,
      serviceRun,
      serviceScale,
      serviceUpdate,
      serviceRollback,
      servicePromote,
      serviceWait,
      serviceRm,
    ],
  },
  {
    name: "stack",
    text: "Manage stacks: services and networks defined in a file",
    group: "Workloads:",
    verbs: [
      stackPlan,
      stackDeploy,
      stackHistory,
      stackRollback,
      stackLs,
      stackPs,
      stackServices,
      stackLogs,
      stackRm,
      stackConfig,
    ],
  },
  {
    name: "secret",
    text: "Manage secrets: files that containers get in memory",
    group: "Workloads:",
    verbs: fileVerbs("secret"),
  },
  {
    name: "config",
    text: "Manage configs: files that containers get from the managers",
    group: "Workloads:",
    verbs: fileVerbs("config"),
  },
  {
    name: "volume",
    text: "Manage volumes: files on the nodes that outlive the tasks that use them",
    group: "Workloads:",
    verbs: [
      volumeCreate,
      volumeLs,
      volumeInspect,
      volumeRm,
      volumePrune,
      volumeBackup,
      volumeRestore,
      volumeClone,
      volumeMove,
      volumeAcceptLoss,
    ],
  },
  {
    name: "backup",
    text: "Save volumes and the state of the cluster in a restic repository",
    group: "Workloads:",
    verbs: [backupNow, backupCancel, backupLs, backupStatus, backupVerify],
  },
  {
    name: "container",
    text: "Manage containers (these commands also work without the word container)",
    group: "Workloads:",
    verbs: [containerRun, containerCreate, containerLs, containerInspect, ...CONTAINER_VERBS, containerPrune],
  },
  {
    name: "network",
    text: "Manage networks",
    group: "Networks and images:",
    verbs: [
      networkCreate,
      networkLs,
      networkInspect,
      networkUpdate,
      networkConnect,
      networkDisconnect,
      networkRm,
      networkPrune,
      networkRekey,
    ],
  },
  {
    name: "net",
    text: "Diagnose and test networks",
    group: "Networks and images:",
    verbs: [netWhy, netTest, netMatrix, netFault, netFlows, netCapture, netTunnels, netDoctor],
  },
  {
    name: "route",
    text: "Show the HTTP routes of services, with their requests and certificates",
    group: "Networks and images:",
    verbs: [routeLs, routeLogs, routeStats, routeCa, routeRenew],
  },
  {
    name: "policy",
    text: "Show, check and suggest network policies",
    group: "Networks and images:",
    verbs: [policyLs, policyCheck, policySuggest],
  },
  {
    name: "vpn",
    text: "Let laptops and phones into networks, with WireGuard",
    group: "Networks and images:",
    verbs: [vpnAdd, vpnLs, vpnRm],
  },
  {
    name: "image",
    text: "Manage images on the connected node",
    group: "Networks and images:",
    verbs: [
      build,
      imagePull,
      imagePush,
      imageLoad,
      imageSave,
      imageImport,
      imageLs,
      imageInspect,
      imageHistory,
      imageTag,
      imageRm,
      imagePrune,
    ],
  },
  {
    name: "cluster",
    text: "Manage the cluster",
    group: "Cluster:",
    verbs: [
      clusterInit,
      clusterJoin,
      clusterLeave,
      clusterJoinToken,
      clusterUpdate,
      clusterUnlock,
      clusterUnlockKey,
      clusterCa,
      clusterStatus,
      clusterRebalance,
      clusterUpgrade,
      clusterBackup,
      clusterRestore,
      clusterRecover,
    ],
  },
  {
    name: "node",
    text: "Manage nodes",
    group: "Cluster:",
    verbs: [nodeLs, nodeInspect, nodePs, nodeStats, nodeUpdate, nodePromote, nodeDemote, nodeRm],
  },
  {
    name: "alert",
    text: "Send problems to a chat, a phone or a webhook",
    group: "Cluster:",
    verbs: [alertAdd, alertLs, alertTest, alertSilence, alertRm],
  },
  {
    name: "user",
    text: "Manage users: people and pipelines with a role and a token",
    group: "Cluster:",
    verbs: [userCreate, userLs, userInspect, userUpdate, userRotate, userRm],
  },
  {
    name: "describe",
    text: "Describe the state of an object, what is wrong with it, and what to do",
    group: "Cluster:",
    verbs: DESCRIBE_VERBS,
  },
  {
    name: "host",
    text: "Install tswarm on this machine, or on other hosts over SSH",
    group: "Cluster:",
    verbs: [hostInit, hostAdd, hostRemove, hostRestore],
  },
  {
    name: "system",
    text: "Show and free disk space of nodes",
    group: "Other:",
    verbs: [systemDf, systemPrune, events, info],
  },
  { name: "builder", text: "Manage the build cache", group: "Other:", verbs: [builderPrune] },
  {
    name: "context",
    text: "Manage contexts: saved connections to clusters",
    group: "Other:",
    verbs: [
      contextShow,
      contextLs,
      contextInspect,
      contextUse,
      contextCreate,
      contextUpdate,
      contextExport,
      contextImport,
      contextRm,
    ],
  },
];

const EXAMPLES = `
Examples:
  tsctl node ls
  tsctl network create --driver overlay --subnet 10.77.0.0/24 backend
  tsctl service create --name web --network backend --replicas 6 localhost/web:1
  tsctl service ps web
  tsctl exec client.1 curl -s http://web/
  tsctl service update --image localhost/web:2 web
  tsctl stack deploy -c deploy/stacks/demo.yaml demo

Lists accept --format json, --format "{{.Name}}", -q, --filter and --no-trunc.
Run "tsctl COMMAND --help" for details, and "tsctl context" to see which cluster tsctl connects to.`;

/** Commands of Docker that have another name here. */
const DOCKER_COMMANDS: Readonly<Record<string, string>> = {
  compose: "stack",
  history: "image history",
  images: "image ls",
  load: "image load",
  pull: "image pull",
  push: "image push",
  rmi: "image rm",
  save: "image save",
  swarm: "cluster",
  tag: "image tag",
};

/**
 * Builds the command parser. Subcommands are added only for parents that occur in `args`, because setting up the flags
 * of all of them takes longer than most commands run.
 */
export const makeProgram = (cli: Cli, args: readonly string[]): Command => {
  const program = rootCommand(cli).addHelpText("after", EXAMPLES);

  program.commandsGroup("Workloads:");
  for (const { name, text, group, verbs } of NOUNS) {
    const noun = program.command(name).description(text).helpGroup(group).helpCommand(false);
    if (args.includes(name)) for (const verb of verbs) verb(noun, cli);
  }
  // Arguments of `run` and `create` may be equal to the name of another command.
  const first = args.find((arg) => arg === "run" || arg === "create" || NOUNS.some(({ name }) => name === arg));
  if (first === "run") containerRun(program, cli);
  else program.command("run").description(RUN_TEXT);
  if (first === "create") containerCreate(program, cli);
  else program.command("create").description(CREATE_TEXT);
  containerPs(program, cli);
  inspect(program, cli);
  for (const verb of CONTAINER_VERBS) verb(program, cli);
  debug(program, cli);
  portForward(program, cli);
  build(program, cli);
  events(program, cli);
  status(program, cli);
  dashboard(program, cli);
  program.commandsGroup("Other:");
  login(program, cli);
  logout(program, cli);
  info(program, cli);
  whoami(program, cli);
  version(program, cli);
  completion(program, cli);
  dialStdio(program, cli);
  for (const [name, replacement] of Object.entries(DOCKER_COMMANDS))
    if (args.includes(name))
      program
        .command(name, { hidden: true })
        .helpOption(false)
        .allowUnknownOption()
        .allowExcessArguments()
        .action(() => program.error(`error: unknown command '${name}'\n(Did you mean ${replacement}?)`));
  acceptEqualsSigns(program, args);
  return program;
};
