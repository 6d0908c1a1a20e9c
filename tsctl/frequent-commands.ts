// Loading all commands takes longer than most of them run. So the frequent ones can also be loaded alone.
import type { Command } from "commander";
import type { Cli, Verb } from "#tsctl/cli.ts";
import { acceptEqualsSigns } from "#tsctl/flags/equals-sign.ts";
import { rootCommand } from "#tsctl/root-command.ts";
import { findCommand } from "#tsctl/start/command-words.ts";

const LOADERS: Readonly<Record<string, () => Promise<Verb>>> = {
  build: async () => (await import("#tsctl/build/build.ts")).build,
  "cluster init": async () => (await import("#tsctl/cluster/init.ts")).clusterInit,
  "cluster join": async () => (await import("#tsctl/cluster/join.ts")).clusterJoin,
  "cluster status": async () => (await import("#tsctl/cluster/status.ts")).clusterStatus,
  cp: async () => (await import("#tsctl/container/cp.ts")).containerCp,
  create: async () => (await import("#tsctl/container/create.ts")).containerCreate,
  "dial-stdio": async () => (await import("#tsctl/dial-stdio.ts")).dialStdio,
  exec: async () => (await import("#tsctl/exec.ts")).exec,
  "image ls": async () => (await import("#tsctl/image/ls.ts")).imageLs,
  info: async () => (await import("#tsctl/info.ts")).info,
  inspect: async () => (await import("#tsctl/container/inspect.ts")).inspect,
  kill: async () => (await import("#tsctl/container/kill.ts")).containerKill,
  logs: async () => (await import("#tsctl/service/logs.ts")).serviceLogs,
  "network create": async () => (await import("#tsctl/network/create.ts")).networkCreate,
  "network inspect": async () => (await import("#tsctl/network/inspect.ts")).networkInspect,
  "network ls": async () => (await import("#tsctl/network/ls.ts")).networkLs,
  "network rm": async () => (await import("#tsctl/network/rm.ts")).networkRm,
  "node inspect": async () => (await import("#tsctl/node/inspect.ts")).nodeInspect,
  "node ls": async () => (await import("#tsctl/node/ls.ts")).nodeLs,
  "node ps": async () => (await import("#tsctl/node/ps.ts")).nodePs,
  ps: async () => (await import("#tsctl/container/ps.ts")).containerPs,
  restart: async () => (await import("#tsctl/container/restart.ts")).containerRestart,
  rm: async () => (await import("#tsctl/container/rm.ts")).containerRm,
  run: async () => (await import("#tsctl/container/run.ts")).containerRun,
  "service create": async () => (await import("#tsctl/service/create.ts")).serviceCreate,
  "service inspect": async () => (await import("#tsctl/service/inspect.ts")).serviceInspect,
  "service logs": async () => (await import("#tsctl/service/logs.ts")).serviceLogs,
  "service ls": async () => (await import("#tsctl/service/ls.ts")).serviceLs,
  "service ps": async () => (await import("#tsctl/service/ps.ts")).servicePs,
  "service rm": async () => (await import("#tsctl/service/rm.ts")).serviceRm,
  "service scale": async () => (await import("#tsctl/service/scale.ts")).serviceScale,
  "service update": async () => (await import("#tsctl/service/update.ts")).serviceUpdate,
  "stack deploy": async () => (await import("#tsctl/stack/deploy.ts")).stackDeploy,
  "stack ls": async () => (await import("#tsctl/stack/ls.ts")).stackLs,
  "stack ps": async () => (await import("#tsctl/stack/ps.ts")).stackPs,
  "stack services": async () => (await import("#tsctl/stack/services.ts")).stackServices,
  start: async () => (await import("#tsctl/container/start.ts")).containerStart,
  status: async () => (await import("#tsctl/status.ts")).status,
  stop: async () => (await import("#tsctl/container/stop.ts")).containerStop,
  version: async () => (await import("#tsctl/version.ts")).version,
  "volume ls": async () => (await import("#tsctl/volume/ls.ts")).volumeLs,
  wait: async () => (await import("#tsctl/container/wait.ts")).containerWait,
};

export const FREQUENT_COMMANDS: readonly string[] = Object.keys(LOADERS);

/** Returns a parser that only has the command of `args`, or undefined if that is not a frequent one. */
export const frequentProgram = async (cli: Cli, args: readonly string[]): Promise<Command | undefined> => {
  const name = findCommand(FREQUENT_COMMANDS, args);
  if (name === undefined) return undefined;
  const program = rootCommand(cli);
  const [first, second] = name.split(" ");
  const verb = await LOADERS[name]!();
  verb(second === undefined ? program : program.command(first!), cli);
  acceptEqualsSigns(program, args);
  return program;
};
