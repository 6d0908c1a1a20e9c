// The flags of `docker run` and `docker update` that tswarm refuses.
import type { Refusal } from "#tsctl/flags/refused-options.ts";
import { ONLY_WINDOWS } from "#tsctl/flags/windows-options.ts";

export const UPDATE_REFUSALS: readonly Refusal[] = [
  {
    flags: ["--cpu-rt-period <us>", "--cpu-rt-runtime <us>"],
    reason: "containers get no real-time CPU time",
    remedy: "Use --cpus or --cpu-shares",
  },
];

export const RUN_REFUSALS: readonly Refusal[] = [
  ...UPDATE_REFUSALS,
  { flags: ["--storage-opt <option>"], reason: "the files of a container have no limit of size" },
  {
    flags: ["--cpu-count <n>", "--cpu-percent <n>", "--io-maxbandwidth <size>", "--io-maxiops <n>"],
    reason: ONLY_WINDOWS,
  },
  {
    flags: ["--cgroup-parent <path>"],
    reason: "all containers of a node have the same parent",
    remedy: "Set --cgroup-parent of tswarm-agent",
  },
  { flags: ["--runtime <name>"], reason: "all containers run with crun", usual: ["crun", "runc"] },
  {
    flags: ["--use-api-socket"],
    reason: "tswarm does not pass credentials on to containers",
    remedy: "Mount the socket: -v /run/tswarm/docker.sock:/var/run/docker.sock",
  },
  { flags: ["--volume-driver <name>"], reason: 'there is only the driver "local"', usual: ["local"] },
];
